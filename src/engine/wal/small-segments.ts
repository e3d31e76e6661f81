/**
 * Reads the small segments of a WAL many at a time. A minute of light appends leaves thousands, and a request for each would take
 * seconds. This is only a shortcut: the caller reads each segment that it did not get by itself, and only that read shows a missing one.
 */

import type { RegistrationName } from "../../domain/identity/registration.ts";
import { mapConcurrently } from "../../lib/async/map-concurrently.ts";
import type { StoredSegment, WalStore } from "./wal-store.ts";

/** The most segments that one request asks for. */
const RANGE_SEGMENTS_MAX = 500;
/** Enough for the store to prepare a response while this node decodes another, and few enough to leave connections for its appends. */
const CONCURRENT_RANGES_MAX = 2;

export interface SmallSegmentsRead {
  readonly store: Pick<WalStore, "readSmall">;
  readonly registration: RegistrationName;
  /** In ascending order. */
  readonly numbers: readonly number[];
  /** Called at most once for each of `numbers`, in no particular order. */
  readonly onRead: (segment: StoredSegment) => void;
  /** Makes each request, and may repeat it. @default a single attempt */
  readonly attempt?: (request: () => Promise<readonly StoredSegment[]>) => Promise<readonly StoredSegment[]>;
}

/** Does nothing if the store reads only single segments. */
export async function readSmallSegments(read: SmallSegmentsRead): Promise<void> {
  const { store, registration, numbers, onRead, attempt = (request) => request() } = read;
  const readSmall = store.readSmall?.bind(store);
  if (readSmall === undefined) return;
  const ranges: (readonly number[])[] = [];
  for (let from = 0; from < numbers.length; from += RANGE_SEGMENTS_MAX) ranges.push(numbers.slice(from, from + RANGE_SEGMENTS_MAX));
  await mapConcurrently(ranges, CONCURRENT_RANGES_MAX, async (range) => {
    const wanted = new Set(range);
    const last = Math.max(...range);
    let first = Math.min(...range);
    while (first <= last) {
      const segments = await attempt(() => readSmall(registration, first, last));
      for (const segment of segments) if (wanted.has(segment.number)) onRead(segment);
      first = (segments.at(-1)?.number ?? last) + 1;
    }
  });
}
