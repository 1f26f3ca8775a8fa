import { Help, type Command } from 'commander';

/** The names of commands by their heading, both in the order in which the help shows them. */
type Groups = Readonly<Record<string, readonly string[]>>;

const otherHeading = 'Other commands:';

/** Lists the commands of `parent` under these headings, and the remaining ones alphabetically after them. */
export function groupCommands(parent: Command, groups: Groups): void {
  const names = Object.values(groups).flat();
  const rank = (command: Command): number =>
    names.includes(command.name()) ? names.indexOf(command.name()) : names.length;
  const plain = new Help();
  const headingOf = (command: Command): string =>
    Object.entries(groups).find(([, members]) => members.includes(command.name()))?.[0] ?? otherHeading;
  parent.configureHelp({
    ...parent.configureHelp(),
    visibleCommands: (command) =>
      plain
        .visibleCommands(command)
        .map((each) => each.helpGroup(headingOf(each)))
        .toSorted((a, b) => rank(a) - rank(b) || a.name().localeCompare(b.name())),
    // Commander would order the headings by when their commands were registered.
    groupItems: (_registered, visible, groupOf) => plain.groupItems(visible, visible, groupOf),
  });
}
