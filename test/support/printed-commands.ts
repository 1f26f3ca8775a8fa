/** The single commands that `migrate init` or `migrate finish` has printed. A test that compares reports does that on its own. */
export function commandsIn(printed: string): readonly string[] {
  return printed.match(/(?<=^ {2})(\(mkdir|ssh|until|grapevine(?! (migrate )?report)) .*/gm) ?? [];
}
