/** Prints all that a child of the agent sees. What differs between any two agents, such as a pid, is left out. */
export const describe = `
for fd in 0 1 2; do echo "descriptor $fd: $(readlink /proc/$$/fd/$fd | tr -d 0-9)"; done
[ "$(readlink /proc/$$/fd/1)" = "$(readlink /proc/$$/fd/2)" ] && echo 'one pipe for output and errors'
echo open: $(ls /proc/self/fd)
echo "input: $(cat /dev/stdin | sed 's/Index":[0-9]*/Index"/g')"
echo first >/dev/stdout; echo second >/dev/stderr; echo third; echo fourth >&2
env | sed 's/^CONSUL_INDEX=[0-9][0-9]*$/CONSUL_INDEX/' | grep -vE '^(PWD|OLDPWD|_)=' | sort | cksum
[ "$(pwd -P)" = "$(readlink /proc/$PPID/cwd)" ] && echo "in the agent's directory"
umask; id
grep -E '^Sig(Blk|Ign)' /proc/self/status
tr -s ' ' </proc/self/limits
[ "$(cut -d ' ' -f 5 /proc/$$/stat)" = $$ ] && echo 'leads its process group'
true`;

/** The watch of a site whose scripts write to that directory. Its handler describes itself to a file. */
export function scriptWatch(directory: string): object {
  const script = `{ ${describe}; } 2>&1 | cat >${directory}/handler.new; [ -p /dev/stdout ] && [ -p /dev/stderr ] && echo 'its own output is a pipe' >>${directory}/handler.new; mv ${directory}/handler.new ${directory}/handler`;
  return { type: 'key', key: 'script', args: ['sh', '-c', script] };
}
