import {
  sharedMax,
  type FollowCommand,
  type ShareCommand,
  type UnfollowCommand,
} from '../../state/sharing/commands.ts';
import type { Feed } from '../../state/sharing/settings.ts';
import { flag, list, oneOf, struct, text } from '../../wire/schema.ts';

// The encoding of operators' commands about sharing, for the owner of the root zone.

const name = text(1024);

export const feedSchema = struct<Feed>({ of: oneOf('acl', 'keys', 'services'), prefix: name });

const feeds = list(feedSchema, sharedMax);
const names = list(name, sharedMax);

export const sharingVariants = {
  share: [50, struct<Omit<ShareCommand, 'kind'>>({ stop: flag, keys: names, services: names, acl: flag })],
  follow: [
    51,
    struct<Omit<FollowCommand, 'kind'>>({
      home: name,
      cluster: name,
      bootstraps: flag,
      feeds,
      makeLocal: list(text(64), 100_000),
    }),
  ],
  unfollow: [52, struct<Omit<UnfollowCommand, 'kind'>>({ home: name, feeds })],
} as const;
