/** A shell command that succeeds if Consul's own program runs. Its name proves nothing, since Grapevine takes that over. */
export const consulRuns = "ls -l /proc/[0-9]*/exe 2>/dev/null | grep -qE '/consul( .deleted.)?$'";
