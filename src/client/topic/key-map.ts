/** Maps key hashes to the active segments of one version of a topic's layout. */
import { type HashRange, partitionOf, rangeIndexOf } from "../../domain/key-hash.ts";
import { malformed } from "../core/errors/stream-error.ts";
import type { TopicLayout } from "./layout.ts";

/** The node that serves a segment. */
export interface SegmentOwner {
  readonly owner: number | null;
  readonly address: string | null;
}

export interface KeyMap {
  /** Null for a plain stream, as in the response to an append. */
  readonly version: number | null;
  /** The partition count to route by, or null if requests must not name one. */
  readonly partitions: number | null;
  /** One entry for each active segment. */
  readonly owners: readonly SegmentOwner[];
  /** Returns an index into `owners`. */
  indexOf(hash: number): number;
}

/** Stands in until the first layout has arrived. */
export const SINGLE_STREAM: KeyMap = { version: null, partitions: null, owners: [{ owner: null, address: null }], indexOf: () => 0 };

/** Throws `malformed_answer`. */
export function keyMapOf({ name, kind, version, segments }: TopicLayout): KeyMap {
  const active = segments.filter(({ state }) => state === "active");
  if (active.length === 0) throw malformed(`the layout of topic ${name} has no active segment`);
  if (kind !== "elastic") {
    const partitions = active.length;
    return { version: kind === "stream" ? null : version, partitions, owners: active, indexOf: (hash) => partitionOf(hash, partitions) };
  }
  const owners = active.sort((left, right) => (left.lo ?? 0) - (right.lo ?? 0));
  const ranges = owners.map(({ lo, hi }): HashRange => ({ lo: lo ?? 0, hi: hi ?? 0 }));
  return { version, partitions: null, owners, indexOf: (hash) => rangeIndexOf(hash, ranges) };
}
