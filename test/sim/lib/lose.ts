import type { Message } from '../../../src/node/message.ts';
import type { SimGateway } from './gateway.ts';

/** The gateways get none of these messages. */
export function lose(gateways: readonly SimGateway[], isLost: (message: Message) => boolean): void {
  for (const gateway of gateways) {
    const receive = gateway.receive.bind(gateway);
    gateway.receive = (from, payload) => {
      const parcel = payload as { readonly messages: readonly Message[] };
      receive(from, { ...parcel, messages: parcel.messages.filter((each) => !isLost(each)) });
    };
  }
}
