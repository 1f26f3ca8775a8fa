import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, renameSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { inflateRawSync } from 'node:zlib';

// HashiCorp's official release of Consul, for machines that have none and cannot get Debian's package.

/** The newest version that migrations are tested with. scripts/real-consul.sh finds it in the cache, too. */
export const consulVersion = '1.21.4';

/** The SHA-256 of the archives, as HashiCorp's Homebrew formula for this version lists them. */
const pinnedSums: Readonly<Record<string, string>> = {
  darwin_amd64: '3156e821b9d707fcb9dc85a26693e9c17b98e19585a3b0ed4df4e926abdee2ef',
  darwin_arm64: 'dae25622ac91a2643dfc57365951fb6ce88aab244998329316b2eb9b9c94bf30',
  linux_amd64: 'a641502dc2bd28e1ed72d3d48a0e8b98c83104d827cf33bee2aed198c0b849df',
  linux_arm: '168899974fece8703c4479d142ba66c68b5c4ea10cf1148d44774c6573d4a045',
  linux_arm64: '50a1b6467a038166684fee25b70ebe9d710e154bd5a179f3e07c655c829646ea',
};

export interface ReleaseOptions {
  /** The address of the releases, without a slash at its end. */
  readonly releases: string;
  readonly cache: string;
  readonly platform: NodeJS.Platform;
  readonly arch: string;
  /** By platform, such as `linux_amd64`. */
  readonly pinnedSums: Readonly<Record<string, string>>;
  readonly warn: (text: string) => void;
  readonly onProgress?: (share: number) => void;
}

const systems: Partial<Record<NodeJS.Platform, string>> = {
  linux: 'linux',
  darwin: 'darwin',
  win32: 'windows',
  freebsd: 'freebsd',
};
const processors: Readonly<Record<string, string>> = {
  x64: 'amd64',
  arm64: 'arm64',
  ia32: '386',
  arm: 'arm',
};
const sumsMsMax = 15_000;
const archiveMsMax = 600_000;

/** The options for this machine. */
export function releaseOptions(env: NodeJS.ProcessEnv): Omit<ReleaseOptions, 'warn'> {
  return {
    releases: env['GRAPEVINE_CONSUL_RELEASES'] || 'https://releases.hashicorp.com',
    cache:
      env['GRAPEVINE_CACHE_DIR'] || join(env['XDG_CACHE_HOME'] || join(homedir(), '.cache'), 'grapevine'),
    platform: process.platform,
    arch: process.arch,
    pinnedSums,
  };
}

/** Returns the path of the program. It is stored only if its archive has the right checksum. Rejects with the reason. */
export async function officialConsul(options: ReleaseOptions): Promise<string> {
  const { releases, platform, arch } = options;
  const program = platform === 'win32' ? 'consul.exe' : 'consul';
  const directory = join(options.cache, `consul-${consulVersion}`);
  const path = join(directory, program);
  if (existsSync(path)) return path;

  const base = `${releases}/consul/${consulVersion}`;
  const target = `${systems[platform] ?? platform}_${processors[arch] ?? arch}`;
  const name = `consul_${consulVersion}_${target}.zip`;
  const pinned = options.pinnedSums[target];
  const expected = pinned ?? (await publishedSum(base, name));
  if (pinned === undefined)
    options.warn(
      `Grapevine has no pinned hash for ${name}. It is checked only against the checksum that its server publishes.`,
    );
  const archive = await download(`${base}/${name}`, archiveMsMax, options.onProgress);
  const found = createHash('sha256').update(archive).digest('hex');
  if (found !== expected) {
    const known = pinned === undefined ? 'published' : 'pinned';
    throw new Error(`${name} has the SHA-256 ${found}, and ${expected} is ${known}, so it was not used`);
  }

  mkdirSync(directory, { recursive: true });
  // By one rename, so that an interrupted run leaves no half of a program.
  const part = `${path}.${process.pid}`;
  writeFileSync(part, unzipped(archive, program), { mode: 0o755 });
  renameSync(part, path);
  return path;
}

async function publishedSum(base: string, name: string): Promise<string> {
  const sums = await download(`${base}/consul_${consulVersion}_SHA256SUMS`, sumsMsMax);
  const lines = sums.toString().split('\n');
  const [sum] = lines.map((line) => line.trim().split(/\s+/)).find(([, file]) => file === name) ?? [];
  if (sum === undefined)
    throw new Error(`there is no release for this platform: the checksums do not list ${name}`);
  return sum;
}

async function download(url: string, msMax: number, onProgress?: (share: number) => void): Promise<Buffer> {
  try {
    const response = await fetch(url, { signal: AbortSignal.timeout(msMax) });
    if (!response.ok || response.body === null) throw new Error(`status ${response.status}`);
    const chunks: Uint8Array[] = [];
    let bytes = 0;
    for await (const chunk of response.body as AsyncIterable<Uint8Array>) {
      chunks.push(chunk);
      bytes += chunk.length;
      onProgress?.(bytes / Number(response.headers.get('content-length') ?? Infinity));
    }
    return Buffer.concat(chunks);
  } catch (error) {
    const { message, cause } = error as Error & { cause?: NodeJS.ErrnoException };
    throw new Error(`${url} could not be fetched (${cause?.code ?? message})`, { cause: error });
  }
}

/** One file of a ZIP archive, found by its central directory. Not every machine has `unzip`. */
function unzipped(archive: Buffer, wanted: string): Buffer {
  const end = archive.lastIndexOf('PK\x05\x06', 'latin1');
  let entry = end < 0 ? archive.length : archive.readUInt32LE(end + 16);
  while (archive.toString('latin1', entry, entry + 4) === 'PK\x01\x02') {
    const [nameBytes = 0, extraBytes = 0, commentBytes = 0] = [28, 30, 32].map((at) =>
      archive.readUInt16LE(entry + at),
    );
    if (archive.toString('utf8', entry + 46, entry + 46 + nameBytes) === wanted) {
      const header = archive.readUInt32LE(entry + 42);
      const start = header + 30 + archive.readUInt16LE(header + 26) + archive.readUInt16LE(header + 28);
      const data = archive.subarray(start, start + archive.readUInt32LE(entry + 20));
      return archive.readUInt16LE(entry + 10) === 0 ? data : inflateRawSync(data);
    }
    entry += 46 + nameBytes + extraBytes + commentBytes;
  }
  throw new Error(`the archive has no file ${wanted}`);
}
