import { AsnConvert } from '@peculiar/asn1-schema';
import {
  GeneralName,
  GeneralSubtree,
  GeneralSubtrees,
  id_ce_nameConstraints,
  NameConstraints,
} from '@peculiar/asn1-x509';
import { Extension } from '@peculiar/x509';

// An X.509 extension (RFC 5280, 4.2.1.10) that limits the names for which a CA may sign. Only permitted DNS names are
// written and read here.

export function permitNames(names: readonly string[]): Extension {
  const subtrees = names.map((dNSName) => new GeneralSubtree({ base: new GeneralName({ dNSName }) }));
  const constraints = new NameConstraints({ permittedSubtrees: new GeneralSubtrees(subtrees) });
  return new Extension(id_ce_nameConstraints, true, AsnConvert.serialize(constraints));
}

/** The names that a CA may sign for; undefined where there is no limit. */
export function permittedNames(extensions: readonly Extension[]): readonly string[] | undefined {
  const extension = extensions.find(({ type }) => type === id_ce_nameConstraints);
  if (extension === undefined) return undefined;
  const { permittedSubtrees = [] } = AsnConvert.parse(extension.value, NameConstraints);
  return [...permittedSubtrees].flatMap(({ base }) => base.dNSName ?? []);
}
