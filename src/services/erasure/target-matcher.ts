/** Tells which of an erasure's targets cover a stored record. Pure. */
import { type CopyRecord, copyMatcher } from "../../domain/copy-origins.ts";
import type { RecordCursor } from "../../engine/records/record-batch-view.ts";
import type { ErasureEnd } from "../../metadata/commands/erasure-commands.ts";
import { type ErasedTarget, targetFinder } from "../../metadata/state/erasure-requests.ts";

const NO_TARGETS: readonly ErasedTarget[] = [];

interface KeyRule {
  /** By stream id. */
  readonly ends: ReadonlyMap<number, number>;
  /** Null if the key is enough. */
  readonly isCopy: ((record: CopyRecord) => boolean) | null;
}

interface TargetRange {
  readonly from: number;
  readonly to: number;
  readonly targets: readonly ErasedTarget[];
}

export class TargetMatcher {
  readonly #findByKey: (key: Uint8Array) => readonly ErasedTarget[];
  readonly #rules = new Map<ErasedTarget, KeyRule>();
  /** By stream id. They are ascending, and do not overlap. */
  readonly #ranges = new Map<number, TargetRange[]>();

  /** The keys of every target are also erased from the deleted `sources`. */
  constructor(targets: readonly ErasedTarget[], sources: readonly ErasureEnd[]) {
    this.#findByKey = targetFinder(targets);
    for (const target of targets) {
      const ends = new Map([...target.ends, ...sources].map(({ streamId, endOffset }) => [streamId, endOffset]));
      this.#rules.set(target, { ends, isCopy: target.copiesOf && copyMatcher(target.copiesOf) });
    }
    const ranges = targets.flatMap((target) => target.ranges.map((range) => ({ ...range, targets: [target] })));
    for (const range of ranges.sort((left, right) => left.from - right.from)) {
      const ofStream = this.#ranges.getOrInsert(range.streamId, []);
      const from = Math.max(range.from, ofStream.at(-1)?.to ?? 0);
      if (from < range.to) ofStream.push({ ...range, from });
    }
  }

  /** `streamId` is null if the record is stored under an id that the view no longer has, so that its offset says nothing. */
  targetsOf(streamId: number | null, cursor: RecordCursor): readonly ErasedTarget[] {
    const listed = streamId === null || this.#ranges.size === 0 ? NO_TARGETS : this.#listing(streamId, cursor.offset);
    const { batch, offset, keyStart, keyLength } = cursor;
    if (listed.length > 0 || batch.isPlain || keyLength < 0) return listed;
    const withKey = this.#findByKey(batch.bytes.subarray(keyStart, keyStart + keyLength));
    if (withKey.length === 0) return withKey;
    return withKey.filter((target) => {
      const rule = this.#rules.get(target);
      if (rule === undefined || (streamId !== null && offset >= (rule.ends.get(streamId) ?? 0))) return false;
      return rule.isCopy === null || rule.isCopy(cursor.record());
    });
  }

  #listing(streamId: number, offset: number): readonly ErasedTarget[] {
    const ranges = this.#ranges.get(streamId) ?? [];
    let low = 0;
    let high = ranges.length;
    while (low < high) {
      const middle = Math.floor((low + high) / 2);
      if ((ranges[middle]?.to ?? 0) <= offset) low = middle + 1;
      else high = middle;
    }
    const range = ranges[low];
    return range !== undefined && range.from <= offset ? range.targets : NO_TARGETS;
  }
}
