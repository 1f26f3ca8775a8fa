import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { consulIsAtLeast, describeRealConsul } from '../../support/real-consul.ts';
import { scripts } from './cases.ts';
import { comparable, sameServer, type Program } from './support.ts';

const isCurrent = consulIsAtLeast('1.21');
const skipped = isCurrent ? '' : ' (skipped: the texts that need Consul 1.21)';

describeRealConsul(`called as consul, the program prints and exits as Consul${skipped}`, () => {
  const place = sameServer();

  test.each(Object.entries(scripts))('%s', async (_, commands) => {
    const outcomes = async (program: Program): Promise<readonly unknown[]> => {
      const all: unknown[] = [];
      for (const command of commands) {
        const compared =
          command.isNewer === true && !isCurrent ? { ...command, same: 'code' as const } : command;
        all.push({
          $: command.args.join(' '),
          ...(comparable(await place.run(program, command), compared) as object),
        });
      }
      return all;
    };
    const expected = await outcomes(place.consul);
    expect(await outcomes(place.own)).toEqual(expected);
  });

  test('certificates of both programs are for the same names and uses', async () => {
    const certificates = async (program: Program): Promise<readonly object[]> => {
      for (const args of [
        ['ca', 'create'],
        ['cert', 'create', '-server'],
        ['cert', 'create', '-cli'],
      ]) {
        await place.run(program, { args: ['tls', ...args, '-domain=certificates'] });
      }
      const read = (name: string): X509Certificate =>
        new X509Certificate(readFileSync(join(place.ownDirectory(program), name)));
      const ca = read('certificates-agent-ca.pem');
      return ['dc1-server-certificates-0.pem', 'dc1-cli-certificates-0.pem'].map((name) => {
        const { ca: isCa, keyUsage, subject, subjectAltName } = read(name);
        return { isCa, keyUsage, subject, subjectAltName, signed: read(name).verify(ca.publicKey) };
      });
    };
    expect(await certificates(place.own)).toEqual(await certificates(place.consul));
  });
});
