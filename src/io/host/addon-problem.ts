import { errorText } from '../../kernel/error-text.ts';

/** Why compiled code did not load, and what to do about it. `addon` begins the sentence. */
export function addonProblem(addon: string, error: unknown): string {
  const [cause = ''] = errorText(error).split('\n');
  const advice = /\b(GLIBC|GLIBCXX|CXXABI)_[\d.]+' not found/.test(cause)
    ? "this system's C or C++ library is too old for it. Install Grapevine's .deb, .rpm or .tar.gz, which run from glibc 2.28 on"
    : `it is missing, damaged or on a noexec mount, or was not built for ${process.platform} on ${process.arch}. Install Grapevine again`;
  return `${addon} cannot be loaded: ${advice} (${cause})`;
}
