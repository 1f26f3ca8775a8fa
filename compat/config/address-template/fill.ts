import { err, ok, type Result } from '../../../src/kernel/result.ts';
import type { HostFacts } from '../ip-address.ts';
import { Address, attribute, calculate, select, sort, unique } from './interfaces.ts';
import { TemplateError } from './parse.ts';
import { integerOf, listOf, runTemplate, textOf, type Functions, type Value } from './run.ts';

/**
 * Fills in the templates that Consul accepts for addresses: Go's text/template with the functions of go-sockaddr, such as
 * `{{ GetPrivateIP }}` or `{{ GetAllInterfaces | include "network" "10.0.0.0/8" | attr "address" }}`. Text outside of braces is
 * kept.
 */
export function fillAddressTemplate(text: string, host: HostFacts): Result<string, string> {
  if (!text.includes('{{')) return ok(text);
  try {
    const all = host.interfaces.map((each) => new Address(each, each.interface === host.defaultInterface));
    return ok(runTemplate(text, all, { ...sources(all), ...filters }));
  } catch (error) {
    if (!(error instanceof TemplateError)) throw error;
    return err(`unable to parse template ${JSON.stringify(text)}: ${error.message}`);
  }
}

function sources(all: readonly Address[]): Functions {
  const forwardable = select('flags', 'forwardable', all);
  const preferred = sort('default,type,size', forwardable);
  const addresses = (list: readonly Address[]): readonly string[] =>
    list.map(({ network }) => network.show());
  const named = (name: Value, list: readonly Address[]): readonly string[] =>
    addresses(sort('type,size', select('name', textOf(name), list)));
  return {
    GetAllInterfaces: () => all,
    GetDefaultInterfaces: () => all.filter(({ isDefault }) => isDefault),
    GetPrivateInterfaces: () => select('rfc', '6890', preferred),
    GetPublicInterfaces: () => select('rfc', '6890', preferred, false),
    GetPrivateIP: () => addresses(select('rfc', '6890', preferred))[0] ?? '',
    GetPublicIP: () => addresses(select('rfc', '6890', preferred, false))[0] ?? '',
    GetPrivateIPs: () => addresses(select('rfc', '6890', sort('type,size', forwardable))).join(' '),
    GetPublicIPs: () => addresses(select('rfc', '6890', sort('type,size', all), false)).join(' '),
    GetInterfaceIP: (name) => named(name, forwardable)[0] ?? '',
    GetInterfaceIPs: (name) => named(name, all).join(' '),
  };
}

/** Templates have no other lists than those of addresses. */
const addressesOf = (value: Value): readonly Address[] => listOf(value) as readonly Address[];

const filters: Functions = {
  include: (kind, value, list) => select(textOf(kind), textOf(value), addressesOf(list)),
  exclude: (kind, value, list) => select(textOf(kind), textOf(value), addressesOf(list), false),
  sort: (keys, list) => sort(textOf(keys), addressesOf(list)),
  unique: (by, list) => unique(textOf(by), addressesOf(list)),
  math: (operation, value, list) => calculate(textOf(operation), textOf(value), addressesOf(list)),
  limit: (count, list) => {
    if (integerOf(count) < 0) throw new TemplateError('limit must not be negative');
    return addressesOf(list).slice(0, integerOf(count));
  },
  // A negative offset counts from the end.
  offset: (count, list) => {
    const { length } = addressesOf(list);
    if (Math.abs(integerOf(count)) > length)
      throw new TemplateError(`offset ${textOf(count)} exceeds the number of addresses (${length})`);
    return addressesOf(list).slice(integerOf(count));
  },
  attr: (name, value) => {
    const [first] = value instanceof Address ? [value] : addressesOf(value);
    return first === undefined ? '' : attribute(textOf(name), first);
  },
  join: (name, between, list) =>
    addressesOf(list)
      .map((each) => attribute(textOf(name), each))
      .join(textOf(between)),
};
