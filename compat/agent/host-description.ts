import { readdir, readFile, statfs } from 'node:fs/promises';
import { arch, cpus, freemem, hostname, platform, release, totalmem, uptime, type CpuInfo } from 'node:os';
import { errorText } from '../../src/kernel/error-text.ts';
import type { JsonValue } from '../wire/go-json.ts';
import type { HostPort } from './agent-port.ts';

type Facts = Readonly<Record<string, string>>;

/** Describes this machine in the format of Consul. As in Consul, a fact that is unknown has the empty value of its type. */
export function hostFacts(diskPath: string): HostPort {
  return {
    describe: async () => {
      const errors: string[] = [];
      const failed = (error: unknown): undefined => {
        errors.push(errorText(error));
        return undefined;
      };
      const [disk, osText, cpuText, memoryText, processes] = await Promise.all([
        describeDisk(diskPath).catch(failed),
        textOf('/etc/os-release'),
        textOf('/proc/cpuinfo'),
        textOf('/proc/meminfo'),
        readdir('/proc').catch(() => []),
      ]);
      const osRelease = factsIn(osText, /^([A-Z_]+)="?(.*?)"?$/gm);
      const processors = cpuText.split('\n\n').map((text) => factsIn(text, namedLine));
      return {
        Memory: describeMemory(factsIn(memoryText, namedLine)),
        CPU: cpus().map((info, cpu) => describeCpu(cpu, info, processors[cpu] ?? {})),
        Host: {
          hostname: hostname(),
          uptime: Math.floor(uptime()),
          bootTime: Math.floor(Date.now() / 1000 - uptime()),
          procs: processes.filter((name) => /^\d+$/.test(name)).length,
          os: platform(),
          platform: osRelease['ID'] ?? platform(),
          platformFamily: osRelease['ID_LIKE'] ?? osRelease['ID'] ?? '',
          platformVersion: osRelease['VERSION_ID'] ?? '',
          kernelVersion: release(),
          kernelArch: arch() === 'x64' ? 'x86_64' : arch(),
          virtualizationSystem: '',
          virtualizationRole: '',
          hostId: '',
        },
        Disk: disk ?? null,
        CollectionTime: BigInt(Date.now()) * 1_000_000n,
        Errors: errors.length === 0 ? null : errors,
      };
    },
  };
}

/** The further fields of `Memory`. /proc/meminfo has most of them, apart from case and underscores. */
const memoryFields = (
  'active inactive wired laundry buffers cached writeBack dirty writeBackTmp shared slab sreclaimable sunreclaim pageTables ' +
  'swapCached commitLimit committedAS highTotal highFree lowTotal lowFree swapTotal swapFree mapped vmallocTotal vmallocUsed ' +
  'vmallocChunk hugePagesTotal hugePagesFree hugePagesRsvd hugePagesSurp hugePageSize'
).split(' ');

function describeMemory(facts: Facts): JsonValue {
  const total = totalmem();
  const free = freemem();
  const bytes = new Map(
    Object.entries(facts).map(([name, text]) => [
      name === 'Shmem' ? 'shared' : name.replaceAll('_', '').toLowerCase(),
      wholeNumber(text) * (text.endsWith('kB') ? 1024 : 1),
    ]),
  );
  return {
    total,
    available: free,
    used: total - free,
    usedPercent: (100 * (total - free)) / total,
    free,
    ...Object.fromEntries(memoryFields.map((name) => [name, bytes.get(name.toLowerCase()) ?? 0])),
  };
}

function describeCpu(cpu: number, { model, speed }: CpuInfo, facts: Facts): JsonValue {
  return {
    cpu,
    vendorId: facts['vendor_id'] ?? '',
    family: facts['cpu family'] ?? '',
    model: facts['model'] ?? '',
    stepping: wholeNumber(facts['stepping']),
    physicalId: facts['physical id'] ?? '',
    coreId: facts['core id'] ?? '',
    cores: 1,
    modelName: model,
    mhz: speed || wholeNumber(facts['cpu MHz']),
    cacheSize: wholeNumber(facts['cache size']),
    flags: (facts['flags'] ?? facts['Features'])?.split(' ') ?? [],
    microcode: facts['microcode'] ?? '',
  };
}

async function describeDisk(path: string): Promise<JsonValue> {
  const { bsize, blocks, bavail, bfree, files, ffree } = await statfs(path);
  const used = (blocks - bfree) * bsize;
  const inodesUsed = files - ffree;
  return {
    path,
    fstype: '',
    total: blocks * bsize,
    free: bavail * bsize,
    used,
    usedPercent: (100 * used) / (used + bavail * bsize || 1),
    inodesTotal: files,
    inodesUsed,
    inodesFree: ffree,
    inodesUsedPercent: (100 * inodesUsed) / (files || 1),
  };
}

const namedLine = /^(.+?)[ \t]*:[ \t]*(.*)$/gm;

function factsIn(text: string, line: RegExp): Facts {
  return Object.fromEntries(Array.from(text.matchAll(line), ([, name = '', value = '']) => [name, value]));
}

/** Empty on systems without that file. */
function textOf(path: string): Promise<string> {
  return readFile(path, 'utf8').catch(() => '');
}

function wholeNumber(text = ''): number {
  return Number.parseInt(text, 10) || 0;
}
