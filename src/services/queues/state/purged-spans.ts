/** Collects the offsets that a purge discards, and joins consecutive ones. Pure. */

/** Consecutive offsets of one segment. */
export interface Span {
  readonly segmentId: number;
  readonly offset: number;
  readonly count: number;
}

export interface PurgedSpan extends Span {
  count: number;
  /** None of its jobs was sent before this. An earlier reference names another job, which once had the same offset. */
  sentFromMs: number;
}

export class PurgedSpans {
  readonly #spans: PurgedSpan[] = [];

  /** The spans may come in any order, but most continue the one before. */
  add(span: PurgedSpan): void {
    append(this.#spans, span);
  }

  /** Returns them in the order of segments and offsets. */
  joined(): PurgedSpan[] {
    const joined: PurgedSpan[] = [];
    for (const span of this.#spans.toSorted((left, right) => left.segmentId - right.segmentId || left.offset - right.offset)) {
      append(joined, { ...span });
    }
    return joined;
  }
}

function append(spans: PurgedSpan[], span: PurgedSpan): void {
  const last = spans.at(-1);
  if (last === undefined || last.segmentId !== span.segmentId || last.offset + last.count !== span.offset) {
    spans.push(span);
    return;
  }
  last.count += span.count;
  last.sentFromMs = Math.min(last.sentFromMs, span.sentFromMs);
}
