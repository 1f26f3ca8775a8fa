/** Disks and quotas in `/v1/grapevine/status`. */
export interface SpaceStatus {
  readonly LowDisks: readonly { readonly Name: string; readonly Full: boolean }[];
  readonly Quotas: readonly { readonly Prefix: string; readonly Bytes: number; readonly BytesMax: number }[];
}

const quotaShareWorrying = 0.8;

export function spaceProblems({ LowDisks, Quotas }: SpaceStatus): readonly string[] {
  return [
    ...LowDisks.map(
      ({ Name, Full }) =>
        `the disk of ${Name} ${Full ? 'is down to its reserve, so its zones refuse writes that add bytes unless most of its group has room, and it stops when the disk is full' : 'is nearly full'}: delete keys, or free space`,
    ),
    ...Quotas.filter(({ Bytes, BytesMax }) => Bytes >= quotaShareWorrying * BytesMax).map(
      ({ Prefix, Bytes, BytesMax }) =>
        `the keys below ${JSON.stringify(Prefix)} use ${Math.floor((100 * Bytes) / BytesMax)}% of their quota: delete some, or raise grapevine.quotas`,
    ),
  ];
}
