/**
 * Adds the original's records after the target's own, for `--append`. Each partition of the target remembers, under a producer for each
 * partition of the original, the offset up to which it has got. It accepts only the part that starts there.
 */
import { mapConcurrently } from "../../lib/async/map-concurrently.ts";
import { utf8Encoder } from "../../lib/bytes.ts";
import { formatCount } from "../../lib/format-count.ts";
import { hashKey, partitionOf } from "../../lib/key-hash.ts";
import type { TopicLayout } from "../../wire/schemas/topic-layout.ts";
import type { CopyPlan } from "./copy-plan.ts";
import { type OriginalPartition, PARTITIONS_AT_ONCE } from "./original.ts";
import { type Part, readParts, withEventTime, withTickets } from "./parts.ts";
import { type JsonRecord, RemotePartition } from "./remote-partition.ts";

/** A partition of the target, and the offset of the original up to which it has its records. */
interface Destination {
  readonly remote: RemotePartition;
  position: number;
}

/** `layout` is the target's. */
export async function appendRecords(plan: CopyPlan, layout: TopicLayout): Promise<void> {
  const { original, target, progress, report } = plan;
  const isElastic = original.layout.kind === "elastic";
  const isByKey = isElastic || layout.kind === "elastic" || layout.segments.length !== original.partitions.length;
  // A key stays in order only if a segment is copied after its parents.
  await mapConcurrently(original.partitions, isElastic ? 1 : PARTITIONS_AT_ONCE, (partition) => {
    if (layout.kind === "elastic") return appendToElastic(plan, partition);
    const ids = isByKey ? layout.segments.map(({ id }) => id) : [partition.id];
    const remotes = ids.map((id) => RemotePartition.of(target, layout, id));
    return appendToPartitions(plan, partition, remotes);
  });
  const isRouted = isByKey && layout.kind !== "stream";
  report(`appended ${formatCount(progress.recordCount, "record")} to ${target.name}${isRouted ? ", by key" : ""}`);
}

async function appendToPartitions(plan: CopyPlan, partition: OriginalPartition, remotes: readonly RemotePartition[]): Promise<void> {
  const { id, producer, tail } = partition;
  const destinations = await mapConcurrently(remotes, PARTITIONS_AT_ONCE, async (remote): Promise<Destination> => {
    return { remote, position: await remote.positionOf(producer) };
  });
  const from = Math.min(...destinations.map(({ position }) => position));
  for await (const part of readParts(partition.remote, from, tail, plan.pageBytes)) {
    const routed = Map.groupBy(part.records, (record) => partitionOf(hashOf(record) ?? id, destinations.length));
    const counts = await mapConcurrently([...destinations.entries()], PARTITIONS_AT_ONCE, ([at, destination]) =>
      appendMissing(plan, producer, destination, { ...part, records: routed.get(at) ?? [] }),
    );
    const storedCount = counts.reduce((sum, count) => sum + count, 0);
    plan.progress.advance(partition, part.next, storedCount);
  }
}

/** Returns the number of records that it has stored. */
async function appendMissing({ source, target }: CopyPlan, producer: string, destination: Destination, part: Part): Promise<number> {
  for (;;) {
    const { remote, position: from } = destination;
    const missing = part.records.filter(({ seq }) => seq >= from);
    if (missing.length === 0) return 0;
    const records = await withTickets(missing.map(withEventTime), source, target);
    destination.position = (await remote.write({ from, next: part.next, records, producer, append: true })) ?? part.next;
    if (destination.position === part.next) return missing.length;
  }
}

/**
 * The server routes a part to segments, which store their shares separately, and recognize only the last request of a producer. So an
 * earlier run's last part is sent again with the same bounds, and the segments that have it ignore it.
 */
async function appendToElastic(plan: CopyPlan, partition: OriginalPartition): Promise<void> {
  const { source, target, pageBytes, progress } = plan;
  const { remote, producer, tail } = partition;
  const topic = new RemotePartition(target, null);
  const send = async ({ from, next, records }: Part): Promise<void> => {
    if (records.length > 0) await topic.write({ from, next, records: await withTickets(records, source, target), producer, append: true });
  };
  const { lastSeq: lastFrom, epoch: lastNext } = (await target.lastStampOf(producer)) ?? { lastSeq: 0, epoch: 0 };
  if (lastNext > tail) return;
  const lastParts = await Array.fromAsync(readParts(remote, lastFrom, lastNext, pageBytes));
  await send({ from: lastFrom, next: lastNext, records: lastParts.flatMap(({ records }) => records) });
  for await (const part of readParts(remote, lastNext, tail, pageBytes)) {
    await send(part);
    progress.advance(partition, part.next, part.records.length);
  }
}

/** Returns null for a record without a key. */
function hashOf({ key = null, key_b64: base64 }: JsonRecord): number | null {
  if (base64 !== undefined) return hashKey(Uint8Array.fromBase64(base64));
  return key === null ? null : hashKey(utf8Encoder.encode(key));
}
