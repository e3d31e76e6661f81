/**
 * Estimates the most that a thinning pass could gain, so that a stream is not read only to find that a pass would not pay.
 *
 * The indexes of data objects give the offsets and the size of each block. That settles the blocks in which every offset is kept, or none.
 * In a mixed block, counts say nothing about bytes: one finished job may be larger than a hundred sleepers. So if the mixed blocks could
 * make the difference, a few of them are read as a sample.
 */
import type { BlockSize } from "../read/object-reader.ts";
import { keptCounter, type Run } from "./offset-runs.ts";
import type { ThinningPlan, Weights } from "./thinning-pass.ts";

/** A sample of this many blocks that favours a pass is not extended. */
const SAMPLE_BLOCKS_ENOUGH = 4;
const SAMPLE_BLOCKS_MAX = 64;
/** The fractional parts of its multiples are spread evenly, however many are taken, and have no period that the jobs could share. */
const GOLDEN_RATIO = (1 + Math.sqrt(5)) / 2;

export interface KnownSizes {
  /** In order. They need not cover the stream. */
  readonly blocks: readonly BlockSize[];
  readonly removedCountMax: number;
  readonly payloadBytesMax: number;
}

export interface EstimateDeps {
  /** Reads the records of a range. */
  readonly weigh: (range: Run | BlockSize) => Promise<Weights>;
  readonly isEnough: (weights: Weights) => boolean;
}

interface Survey {
  /** The bytes of the blocks that are wholly kept, and of those that are wholly removed. */
  keptBytes: number;
  removedBytes: number;
  readonly mixed: BlockSize[];
  /** The ranges outside the known blocks that may have finished jobs. They lie at the edges of objects. */
  readonly unsized: Run[];
}

/** The result errs in favour of a pass. It is made only as precise as is needed to tell whether it `isEnough`. */
export async function estimateBestCase({ weigh, isEnough }: EstimateDeps, plan: ThinningPlan, known: KnownSizes): Promise<Weights> {
  const { keptBytes, removedBytes, mixed, unsized } = surveyBlocks(plan, known.blocks);
  const mixedBytes = mixed.reduce((sum, { storedBytes }) => sum + storedBytes, 0);
  let unsizedBytes = 0;
  const weightsIf = (removedShare: number): Weights => ({
    keptBytes: keptBytes + mixedBytes * (1 - removedShare),
    removedBytes: removedBytes + unsizedBytes + known.payloadBytesMax + mixedBytes * removedShare,
    removedCount: known.removedCountMax,
  });

  for (const range of unsized) {
    if (isEnough(weightsIf(0))) break;
    unsizedBytes += (await weigh(range)).removedBytes;
  }

  let bestCase = weightsIf(1);
  if (isEnough(weightsIf(0)) || !isEnough(bestCase)) return bestCase;
  let sampledCount = 0;
  let shareSum = 0;
  for (const block of sampleOf(mixed, mixedBytes)) {
    const weights = await weigh(block);
    sampledCount += 1;
    shareSum += weights.removedBytes / Math.max(1, weights.keptBytes + weights.removedBytes);
    const meanShare = shareSum / sampledCount;
    // Shares lie between 0 and 1, so this margin is at least two standard errors of their mean.
    bestCase = weightsIf(Math.min(1, meanShare + 1 / Math.sqrt(sampledCount)));
    const favoursPass = sampledCount >= SAMPLE_BLOCKS_ENOUGH && isEnough(weightsIf(meanShare));
    if (favoursPass || !isEnough(bestCase)) break;
  }
  return bestCase;
}

function surveyBlocks({ entry, endOffset, kept }: ThinningPlan, blocks: readonly BlockSize[]): Survey {
  const survey: Survey = { keptBytes: 0, removedBytes: 0, mixed: [], unsized: [] };
  const countKeptIn = keptCounter(kept);
  const noteUnsized = (from: number, to: number): void => {
    if (countKeptIn(from, to) < to - from) survey.unsized.push({ from, to });
  };
  let next = entry.startOffset;
  for (const block of blocks) {
    const { from, to, storedBytes } = block;
    noteUnsized(next, from);
    const keptCount = countKeptIn(from, to);
    if (keptCount === 0) survey.removedBytes += storedBytes;
    else if (keptCount === to - from) survey.keptBytes += storedBytes;
    else survey.mixed.push(block);
    next = to;
  }
  noteUnsized(next, endOffset);
  return survey;
}

/** Picks blocks in proportion to their sizes, so a large one may come more than once. */
function* sampleOf(blocks: readonly BlockSize[], totalBytes: number): Generator<BlockSize> {
  for (let count = 1; count <= Math.min(blocks.length, SAMPLE_BLOCKS_MAX); count++) {
    let bytesToSkip = ((count * GOLDEN_RATIO) % 1) * totalBytes;
    for (const block of blocks) {
      bytesToSkip -= block.storedBytes;
      if (bytesToSkip >= 0) continue;
      yield block;
      break;
    }
  }
}
