/**
 * Lists the outputs that have no stream, in the order of their names. A name has its job's offset in decimal, so 10 sorts between 1 and 2.
 * Offsets with the same number of digits sort as their names do. So the list merges one run of blocks for each number of digits.
 */
import type { ListedOutput, OutputList } from "../../streams/listing/output-cursor.ts";
import { outputName, outputPrefix } from "../output-streams.ts";
import { isMarker } from "../state/job-streams/inline-streams.ts";
import { BLOCK_OFFSETS, blockOf } from "./pack-format.ts";
import type { PackReader } from "./pack-reader.ts";
import type { StorageContext } from "./storage-context.ts";

/** A call turns to no further block once it has read this many packs. */
const READ_PACKS_MAX = 256;
const OFFSET_DIGITS_MAX = 15;
/** Sorts after every digit and after the hyphen. */
const AFTER_DIGITS = ":";

/** The offsets of one segment that have the same number of digits, from `next` on. */
interface Run {
  readonly segmentId: number;
  readonly end: number;
  next: number;
}

/** Lists the names above `after`. An output that moves meanwhile is listed here, or is in the view by the time that this returns. */
export async function listOutputsWithoutStreams(
  context: StorageContext,
  packs: PackReader,
  after: string,
  limit: number,
): Promise<OutputList> {
  const { state, queueId } = context;
  const { source } = state.config.settings;
  const prefix = outputPrefix(source, queueId);
  const found = new Map<string, ListedOutput | "hidden">();
  // An inline output may be packed during the reads below, but a packed one that is renewed stays in its pack.
  for (const inline of state.inlineStreams.all()) {
    const { name, ttlSeconds, isClosed, texts } = inline;
    if (ttlSeconds === null || name <= after) continue;
    if (isMarker(inline)) found.set(name, "hidden");
    else if (texts.length > 0) found.set(name, { name, ttlSeconds, isClosed, tail: texts.length });
  }

  /** The result sorts directly before the names of the jobs at this offset. */
  const stemOf = (segmentId: number, offset: number): string => `${prefix}${segmentId}-${offset}-`;
  const listedBefore = (end: string): ListedOutput[] =>
    [...found.values()].filter((each): each is ListedOutput => each !== "hidden" && each.name < end);
  let readCount = 0;
  const pageUpTo = (end: string | null): OutputList => {
    const outputs = listedBefore(end ?? prefix + AFTER_DIGITS).sort((left, right) => (left.name < right.name ? -1 : 1));
    const next = outputs.length > limit ? (outputs[limit - 1]?.name ?? null) : end;
    return { outputs: outputs.slice(0, limit), next, readCount };
  };

  for (const segmentId of state.packIndex.segmentIds.sort((left, right) => (`${left}-` < `${right}-` ? -1 : 1))) {
    if (`${prefix}${segmentId}-${AFTER_DIGITS}` <= after) continue;
    const runs = runsOf(segmentId, (offset) => stemOf(segmentId, offset) + AFTER_DIGITS > after);
    for (let run = nextRun(context, runs); run !== undefined; run = nextRun(context, runs)) {
      const stem = stemOf(segmentId, run.next);
      if (readCount >= READ_PACKS_MAX || listedBefore(stem).length >= limit) return pageUpTo(stem);
      const block = blockOf({ offset: run.next });
      const listed = await packs.listBlock(segmentId, block);
      readCount += Math.max(1, listed.packCount);
      for (const { origin, ttlSeconds, eventCount } of listed.copies) {
        const name = outputName(source, queueId, origin);
        if (name > after && !found.has(name)) found.set(name, { name, ttlSeconds, isClosed: true, tail: eventCount });
      }
      run.next = (block + 1) * BLOCK_OFFSETS;
    }
  }
  return pageUpTo(null);
}

/** Each run begins at its first wanted offset. Within a run, `isWanted` must be false up to some offset, and true from there on. */
function runsOf(segmentId: number, isWanted: (offset: number) => boolean): Run[] {
  const runs: Run[] = [];
  for (let digits = 1; digits <= OFFSET_DIGITS_MAX; digits++) {
    const end = 10 ** digits;
    let low = digits === 1 ? 0 : end / 10;
    let high = end;
    while (low < high) {
      const middle = Math.floor((low + high) / 2);
      if (isWanted(middle)) high = middle;
      else low = middle + 1;
    }
    runs.push({ segmentId, end, next: low });
  }
  return runs;
}

/** Moves each run on to a block that has packs, and returns the run whose next offset has the first name. */
function nextRun({ state }: StorageContext, runs: readonly Run[]): Run | undefined {
  for (const run of runs) {
    if (run.next >= run.end) continue;
    run.next = Math.max(run.next, BLOCK_OFFSETS * state.packIndex.nextBlockFrom(run.segmentId, blockOf({ offset: run.next })));
  }
  const unfinished = runs.filter(({ next, end }) => next < end);
  return unfinished.sort((left, right) => (`${left.next}-` < `${right.next}-` ? -1 : 1))[0];
}
