import { leaveFor, ownDatacenter as own, type Place, servesOtherDatacenters } from '../place.ts';
import { useGatewayFacts } from '../permissions.ts';
import { visible } from './text.ts';

/** The datacenter that the pages show, and a way to another one. */
export function DatacenterSwitch({ place }: { readonly place: Place }) {
  const { datacenters } = useGatewayFacts();
  const shown = place.datacenter || own;
  const all = [...new Set([own, shown, ...datacenters])].toSorted();
  if (all.length === 1) return <span class="chip">{visible(own)}</span>;
  const choose = (select: HTMLSelectElement): void => {
    const name = select.value;
    const hasLeft = leaveFor({
      page: name === own || servesOtherDatacenters(place.page) ? place.page : 'services',
      name: '',
      datacenter: name === own ? '' : name,
    });
    if (!hasLeft) select.value = shown;
  };
  return (
    <select aria-label="Datacenter" value={shown} onChange={(event) => choose(event.currentTarget)}>
      {all.map((name) => (
        <option key={name} value={name}>
          {visible(name)}
        </option>
      ))}
    </select>
  );
}
