/** Counts the copies of erased jobs in the streams that further erasures are about to search, a page at a time. */
import { type CopyRecord, copyMatcher, originsOf, queueOfFinishedJob } from "../../../domain/copy-origins.ts";
import type { StoredRecord } from "../../../engine/records/record.ts";
import { tableExportOf } from "../../../metadata/apply/table-scope.ts";
import { type ErasedTarget, runningTargetsOf, targetsWithKey } from "../../../metadata/state/erasure-requests.ts";
import type { View } from "../../../metadata/state/view.ts";
import type { ClusterStreams } from "../../cluster/cluster-streams.ts";
import { copiedSourcesOf } from "../definitions/copied-sources.ts";
import { queueStreamName } from "../definitions/queue-service.ts";
import { hasMoveHeaders } from "../definitions/record-headers.ts";
import { stepsOfKeptRecord } from "../finished/kept/kept-format.ts";
import { storedMessageOf } from "./erased-messages.ts";

const PAGE_RECORDS = 1000;
/** A finished job has one of the first members if its record was gone, and one of the second if it has content nonetheless. */
const MEMBERS_WITHOUT_RECORD = [',"outcome":"lost"', ',"bodyOmitted":true'];
const MEMBERS_WITH_CONTENT = [',"error":', ',"result":', ',"steps":'];

/** `moved` stands for the copies that a redrive has appended to the erased source itself. */
export type CopyKind = "letters" | "kept" | "finished" | "moved";

interface CountedRange {
  readonly kind: CopyKind;
  readonly streamId: number;
  from: number;
  readonly to: number;
}

interface CountOptions {
  readonly scopeId: number;
  readonly laterTags: readonly string[];
  /** The tags of all streams of copies. */
  readonly copyTags: ReadonlySet<string>;
}

export class CopyCount {
  readonly counts: Record<CopyKind, number> = { letters: 0, kept: 0, finished: 0, moved: 0 };
  /** The records with an erased key that stay, and may have bytes of an erased job: copies by release 0.11.0, and takers of messages. */
  unattributedCount = 0;
  /** The finished jobs that may be erased ones, and have no key, but the names of steps or, from release 0.11.0, an error or a result. */
  keylessCount = 0;
  readonly #ranges: CountedRange[] = [];
  readonly #matchers = new WeakMap<ErasedTarget, (record: CopyRecord) => boolean>();

  constructor(
    private readonly view: View,
    private readonly cluster: ClusterStreams,
    private readonly options: CountOptions,
  ) {}

  add(range: CountedRange): void {
    if (range.from < range.to) this.#ranges.push(range);
  }

  /** Returns false if nothing was left to read. */
  async readPage(): Promise<boolean> {
    const range = this.#ranges.at(-1);
    if (range === undefined) return false;
    const { kind, streamId, from, to } = range;
    const start = Math.max(from, this.view.streamById(streamId)?.startOffset ?? to);
    const { records, next } = await this.cluster.readRange(streamId, start, Math.min(to, start + PAGE_RECORDS));
    for (const record of records) if (record.offset < to) this.#count(kind, record);
    range.from = next;
    if (next >= to) this.#ranges.pop();
    return true;
  }

  #count(kind: CopyKind, record: StoredRecord): void {
    const running = runningTargetsOf(tableExportOf(this.view, this.options.scopeId));
    if (record.key === null) {
      if (hasContentWithoutJob(record) && running.some((target) => !target.isFurther && this.#matcherOf(target)(record)))
        this.keylessCount += 1;
      return;
    }
    const targets = targetsWithKey(running, record.key).filter(({ isFurther }) => !isFurther);
    if (targets.some((target) => this.#matcherOf(target)(record))) this.counts[kind] += 1;
    else if (targets.some((target) => this.#mayBeCopy(record, target) || (kind === "kept" && mayHaveTaken(record, target))))
      this.unattributedCount += 1;
  }

  #matcherOf(target: ErasedTarget): (record: CopyRecord) => boolean {
    const { scopeId, laterTags } = this.options;
    return this.#matchers.getOrInsertComputed(target, () => copyMatcher(copiedSourcesOf(this.view, scopeId, target, laterTags)));
  }

  #mayBeCopy(record: StoredRecord, { requestedAtMs }: ErasedTarget): boolean {
    const { origins, isComplete } = originsOf(record);
    const [first] = origins;
    if (first === undefined) return hasMoveHeaders(record) && record.timestampMs <= requestedAtMs;
    if (isComplete || first.timestampMs > requestedAtMs) return false;
    return this.options.copyTags.has(first.tag) || this.#isOfDeletedQueue(record);
  }

  /** A finished job without origins names only its queue, and nothing remembers the source of a deleted one. */
  #isOfDeletedQueue(record: StoredRecord): boolean {
    const queue = queueOfFinishedJob(record);
    if (queue === null) return false;
    const entry = this.view.streamByName(queueStreamName(queue));
    return entry === null || entry.createdAtMs > record.timestampMs;
  }
}

/** Whether a kept job has taken a message from before the request. A message has its taker's key, but may have another source. */
function mayHaveTaken(kept: StoredRecord, { requestedAtMs }: ErasedTarget): boolean {
  return stepsOfKeptRecord(kept).some((text) => {
    const message = storedMessageOf(text);
    return message !== null && message.origin.timestampMs <= requestedAtMs;
  });
}

/** Whether it is a finished job that was written after its own record had gone. A body that has the same members gives a false alarm. */
function hasContentWithoutJob({ headers, body }: StoredRecord): boolean {
  if (body === null || headers.length > 0) return false;
  const bytes = Buffer.from(body.buffer, body.byteOffset, body.length);
  return [MEMBERS_WITHOUT_RECORD, MEMBERS_WITH_CONTENT].every((members) => members.some((member) => bytes.includes(member)));
}
