/**
 * Recognizes the copies of erased jobs in streams of dead letters and of finished jobs. A queue that reads such a stream makes further
 * copies: the dead letter of a dead letter, and the record that a redrive appends. Each lists its origins (`domain/copy-origins.ts`).
 *
 * A copy that release 0.11.0 has made names only the record that it was made of, so this follows those back. If that record has been
 * trimmed, only the key and the record's time are left to go by. So no queue trims such a stream until the search has ended
 * (`awaitsErasure`).
 */
import { copyMatcher, originsOf } from "../../../domain/copy-origins.ts";
import type { StoredRecord } from "../../../engine/records/record.ts";
import { tableExportOf } from "../../../metadata/apply/table-scope.ts";
import { type ErasedTarget, runningTargetsOf, targetsWithKey } from "../../../metadata/state/erasure-requests.ts";
import type { JobOrigin } from "../../../wire/jobs.ts";
import { DEAD_LETTER_HEADERS } from "../../../wire/queue-settings.ts";
import { streamsOf } from "../../cluster/units.ts";
import type { QueueContext } from "../core/context.ts";
import { copiedSourcesOf } from "../definitions/copied-sources.ts";
import { isErasedLetter } from "../definitions/erased-letters.ts";
import { fromDeadLetter, hasCopyId, headerText, isDeadLetter, originOf, previousOriginOf } from "../definitions/record-headers.ts";

export interface ErasureReach {
  /** The stream or topic that is being erased. */
  readonly scopeId: number;
  /** The names of the streams and topics that its jobs can have reached as dead letters, through any number of queues. */
  readonly letterStreams: readonly string[];
  /** As in `CopiedSources`. Without them, as in release 0.11.0, any trimmed record from before the request counts as erased. */
  readonly laterTags?: readonly string[];
}

/** A queue, and the name of the stream or topic that it reads. */
interface Reader {
  readonly queue: string;
  readonly source: string;
}

interface Original extends Reader {
  readonly origin: JobOrigin;
}

/** Whether the record is a copy of an erased job. It is one that this queue has made, or a record of its source. */
export async function isErasedCopy(context: QueueContext, reach: ErasureReach, record: StoredRecord): Promise<boolean> {
  const { view } = context;
  const { scopeId, laterTags } = reach;
  const targets = targetsWithKey(runningTargetsOf(tableExportOf(view, scopeId)), record.key);
  if (targets.length === 0) return false;
  if (targets.some((target) => copyMatcher(copiedSourcesOf(view, scopeId, target, laterTags))(record))) return true;
  const { origins, isComplete } = originsOf(record);
  return (origins.length === 0 || !isComplete) && leadsToErasedJob(context, reach, record, targets);
}

async function leadsToErasedJob(
  context: QueueContext,
  reach: ErasureReach,
  record: StoredRecord,
  targets: readonly ErasedTarget[],
): Promise<boolean> {
  const { view, queue, state } = context;
  // Any sender can set the headers, so they may lead in a circle.
  const visited = new Set<string>();
  let reader: Reader = { queue, source: state.config.settings.source };
  let copy = record;
  while (!(isDeadLetter(copy) && isErasedLetter(view, copy))) {
    const original = originalOf(copy, reader);
    if (original === null || !reach.letterStreams.includes(original.source) || visited.has(JSON.stringify(original))) return false;
    visited.add(JSON.stringify(original));
    const stored = await readOriginal(context, original);
    const { timestampMs } = original.origin;
    if (stored === null) return reach.laterTags === undefined && targets.some(({ requestedAtMs }) => timestampMs <= requestedAtMs);
    copy = stored;
    reader = original;
  }
  return true;
}

/** Returns the job that the record was made of, or null if it is no copy. */
function originalOf(record: StoredRecord, { queue, source }: Reader): Original | null {
  if (isDeadLetter(record)) {
    return {
      queue: headerText(record, DEAD_LETTER_HEADERS.queue) ?? "",
      source: headerText(record, DEAD_LETTER_HEADERS.source) ?? "",
      origin: originOf(fromDeadLetter(record)),
    };
  }
  const origin = hasCopyId(record) ? previousOriginOf(queue, record) : null;
  return origin === null ? null : { queue, source, origin };
}

/** Returns null if the record is gone. */
export async function readOriginal(
  { view, cluster, records }: QueueContext,
  { source, origin }: Omit<Original, "queue">,
): Promise<StoredRecord | null> {
  const stream = streamsOf(view, source).find(({ segment }) => (segment?.segmentId ?? 0) === origin.segmentId);
  if (stream === undefined) return null;
  // A stream that has been created again, or restored, may not have that offset.
  if (origin.offset >= ((await cluster.requireTails(source)).get(stream.streamId) ?? 0)) return null;
  const record = await records.loadOne({ streamId: stream.streamId, offset: origin.offset });
  return record?.timestampMs === origin.timestampMs ? record : null;
}
