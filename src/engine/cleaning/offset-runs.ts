/**
 * A set of offsets that is small enough to send to another node, and is used without being expanded. Pure.
 *
 * A *run* is a range of consecutive offsets. Each is encoded as two varints: its distance from the end of the previous run, and its length.
 * So a million scattered offsets take about 2 MB, and a million consecutive ones take 4 bytes.
 */
import { ByteReader, ByteWriter } from "../../lib/bytes.ts";

/** The offsets `[from, to)`. Every sequence of runs is in ascending order of `from`. */
export interface Run {
  readonly from: number;
  readonly to: number;
}

/** The offsets in the runs, and all those from `end` on. */
export interface KeptOffsets {
  /** In base64. The runs lie below `end`, and do not touch each other. */
  readonly runs: string;
  readonly end: number;
}

/** The runs may overlap. Once they have taken `bytesMax`, the result ends early, and so keeps all later offsets. */
export function encodeKept(runs: Iterable<Run>, end: number, bytesMax: number): KeptOffsets {
  const writer = new ByteWriter();
  const endingAt = (offset: number): KeptOffsets => ({ runs: Buffer.from(writer.written()).toString("base64"), end: offset });
  let previousEnd = 0;
  for (const { from, to } of joined(runs)) {
    if (from >= end) break;
    if (writer.length >= bytesMax) return endingAt(from);
    writer.varint(from - previousEnd);
    writer.varint(Math.min(to, end) - from);
    previousEnd = to;
  }
  return endingAt(end);
}

/** The last run has no end. */
export function* runsOf({ runs, end }: KeptOffsets): Generator<Run, undefined> {
  const bytes = Buffer.from(runs, "base64");
  const reader = new ByteReader(bytes, 0, bytes.length, "the offsets of unfinished jobs");
  for (let to = 0; reader.remaining > 0; ) {
    const from = to + reader.varint();
    to = from + reader.varint();
    yield { from, to };
  }
  yield { from: end, to: Number.POSITIVE_INFINITY };
}

export function* mergeRuns(left: Iterable<Run>, right: Iterable<Run>): Generator<Run> {
  const others = right[Symbol.iterator]();
  let other = others.next();
  for (const run of left) {
    for (; !other.done && other.value.from < run.from; other = others.next()) yield other.value;
    yield run;
  }
  for (; !other.done; other = others.next()) yield other.value;
}

/** Counts the kept offsets in `[from, to)`. */
export function countKept(kept: KeptOffsets, from: number, to: number): number {
  return keptCounter(kept)(from, to);
}

/** Returns a function that counts the kept offsets in `[from, to)`. Each range must start at or after the end of the previous one. */
export function keptCounter(kept: KeptOffsets): (from: number, to: number) => number {
  const runs = runsOf(kept);
  let run = runs.next().value;
  return (from, to) => {
    let count = 0;
    for (; run !== undefined; run = runs.next().value) {
      count += Math.max(0, Math.min(run.to, to) - Math.max(run.from, from));
      if (run.to > to) break;
    }
    return count;
  };
}

/** Returns a function that finds the first kept offset at or after its argument, which must not decrease from call to call. */
export function keptFinder(kept: KeptOffsets): (offset: number) => number {
  const runs = runsOf(kept);
  let run = runs.next().value;
  return (offset) => {
    while (run !== undefined && run.to <= offset) run = runs.next().value;
    return Math.max(offset, run?.from ?? offset);
  };
}

function* joined(runs: Iterable<Run>): Generator<Run> {
  let open: { readonly from: number; to: number } | null = null;
  for (const { from, to } of runs) {
    if (open !== null && from <= open.to) open.to = Math.max(open.to, to);
    else {
      if (open !== null) yield open;
      open = { from, to };
    }
  }
  if (open !== null) yield open;
}
