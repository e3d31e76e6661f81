/** Describes the stream or topic that is copied, as it is when the copy begins. */
import { isStreamError } from "../../../client/core/errors/stream-error.ts";
import { IMPORT_PRODUCER_PREFIX } from "../../../domain/import-producer.ts";
import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import { type Clock, sleep } from "../../../lib/clock.ts";
import type { JsonObject } from "../../../lib/encoding/json-value.ts";
import { PICO_HEADERS } from "../../../wire/header-names.ts";
import type { TopicLayout } from "../../../wire/schemas/topic-layout.ts";
import { type Extent, RemotePartition } from "../remote/remote-partition.ts";
import type { RemoteStream } from "../remote/remote-stream.ts";

export const PARTITIONS_AT_ONCE = 4;
const TRANSACTION_WAIT_MS = 3000;
const TRANSACTION_POLL_MS = 200;
/** A partition whose tail moves this often in a row is being written to, and so no transaction holds it back. */
const MOVES_MAX = 3;
const HASH_DIGITS = 32;

export interface Original {
  readonly stream: RemoteStream;
  readonly layout: TopicLayout;
  readonly config: JsonObject;
  readonly isClosed: boolean;
  /** By ascending id, so a segment follows its parents. */
  readonly partitions: readonly OriginalPartition[];
}

export interface OriginalPartition extends Extent {
  readonly id: number;
  readonly remote: RemotePartition;
  /** The id under which a copy remembers its position. It is the same on the original's server and in every backup. */
  readonly producer: string;
  /** An open transaction starts at `tail`, and may hide acknowledged records. */
  readonly isHeldBack: boolean;
  /** The first offset after `start` that is left out because its job had ended, or because it has no record, if there is one. */
  readonly firstSkippedOffset?: number;
}

export async function readOriginal(stream: RemoteStream, layout: TopicLayout, clock: Clock): Promise<Original> {
  const config = await stream.config();
  // A plain stream's layout shows a close only after the next upload. This comes before the tails, so that those are final if it is true.
  const isClosed = layout.closed || (await stream.head()).get(PICO_HEADERS.closed) === "true";
  const waitsUntilMs = clock.monotonicMs() + TRANSACTION_WAIT_MS;
  const partitions = await mapConcurrently(segmentIdsOf(layout), PARTITIONS_AT_ONCE, async (id): Promise<OriginalPartition[]> => {
    const remote = RemotePartition.of(stream, layout, id);
    try {
      return [{ id, remote, producer: producerOf(layout, id), ...(await settledExtent(remote, clock, waitsUntilMs)) }];
    } catch (error) {
      // A sealed segment is removed once it has no records left.
      if (layout.kind === "elastic" && isStreamError(error, "gone")) return [];
      throw error;
    }
  });
  return { stream, layout, config, isClosed, partitions: partitions.flat() };
}

export function hasRecords({ partitions }: Pick<Original, "partitions">): boolean {
  return partitions.some(({ start, tail }) => tail > start);
}

/** Whether both describe the same stream or topic, perhaps at different times. */
export function isSameStream(left: TopicLayout, right: TopicLayout): boolean {
  const isShared = ({ id, createdAtMs }: TopicLayout["segments"][number]) =>
    right.segments.some((other) => other.id === id && other.createdAtMs === createdAtMs);
  return left.name === right.name && left.segments.some(isShared);
}

function segmentIdsOf({ segments, omittedSegments }: TopicLayout): number[] {
  const listed = segments.map(({ id }) => id);
  return omittedSegments === 0 ? listed : Array.from({ length: Math.max(...listed) + 1 }, (_, id) => id);
}

/** An elastic topic can report a producer's position only if the id has the prefix of imports. */
function producerOf(layout: TopicLayout, id: number): string {
  const incarnation = layout.segments.find((segment) => segment.id === id)?.createdAtMs ?? layout.id;
  const hash = Bun.SHA256.hash(JSON.stringify([layout.name, id, incarnation]), "hex");
  return `${IMPORT_PRODUCER_PREFIX}copy-${hash.slice(0, HASH_DIGITS)}`;
}

async function settledExtent(remote: RemotePartition, clock: Clock, waitsUntilMs: number): Promise<Extent & { isHeldBack: boolean }> {
  let extent = await remote.extent();
  let moves = 0;
  while (moves < MOVES_MAX && (await remote.hasOffsetsAfter(extent.tail))) {
    const { tail } = extent;
    extent = await remote.extent();
    if (extent.tail > tail) moves += 1;
    else if (clock.monotonicMs() >= waitsUntilMs) return { ...extent, isHeldBack: true };
    else await sleep(clock, TRANSACTION_POLL_MS);
  }
  return { ...extent, isHeldBack: false };
}
