/** Counts the copies of erased jobs in the streams that further erasures are about to search, a page at a time. */
import { type CopyRecord, copyMatcher, originsOf } from "../../../domain/copy-origins.ts";
import type { StoredRecord } from "../../../engine/records/record.ts";
import { tableExportOf } from "../../../metadata/apply/table-scope.ts";
import { type ErasedTarget, runningTargetsOf, targetsWithKey } from "../../../metadata/state/erasure-requests.ts";
import type { View } from "../../../metadata/state/view.ts";
import type { ClusterStreams } from "../../cluster/cluster-streams.ts";
import { copiedSourcesOf } from "../definitions/copied-sources.ts";
import { hasMoveHeaders } from "../definitions/record-headers.ts";

const PAGE_RECORDS = 1000;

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
  /** The records that release 0.11.0 has made of copies, and that may or may not be those of erased jobs. */
  unattributedCount = 0;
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
    const targets = targetsWithKey(running, record.key).filter(({ isFurther }) => !isFurther);
    if (targets.some((target) => this.#matcherOf(target)(record))) this.counts[kind] += 1;
    else if (targets.some((target) => this.#mayBeCopy(record, target))) this.unattributedCount += 1;
  }

  #matcherOf(target: ErasedTarget): (record: CopyRecord) => boolean {
    const { scopeId, laterTags } = this.options;
    return this.#matchers.getOrInsertComputed(target, () => copyMatcher(copiedSourcesOf(this.view, scopeId, target, laterTags)));
  }

  #mayBeCopy(record: StoredRecord, { requestedAtMs }: ErasedTarget): boolean {
    const { origins, isComplete } = originsOf(record);
    const [first] = origins;
    if (first === undefined) return hasMoveHeaders(record) && record.timestampMs <= requestedAtMs;
    return !isComplete && this.options.copyTags.has(first.tag) && first.timestampMs <= requestedAtMs;
  }
}
