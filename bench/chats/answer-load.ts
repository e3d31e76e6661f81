/**
 * Plays many answers of a model side by side, and measures when each token reaches its reader.
 *
 * Tokens are due on a fixed schedule, and a delay counts from that time. So a server that slows its writers down does not look faster.
 */
import { percentile } from "../lib/statistics.ts";
import { forEachParallel } from "../lib/stream-client.ts";

export const TOKEN_INTERVAL_MS = 25;
/** Ends each token's text, and occurs nowhere else in what a server sends. */
export const MARK = "~";
export const TOKEN = { type: "text-delta", id: "0", delta: ` word${MARK}` };
/** The delays of the first tokens are left out, because they include the end of the set-up. */
const SETTLE_MS = 500;
const DRAIN_MS_MAX = 60_000;

/** One answer with its writer and its reader. */
export interface Answer {
  /** The model has produced a token. */
  produce(): void;
  close(): unknown;
}

/** Resolves once the reader is waiting. It calls `onTokens` with the number of tokens that have arrived together. */
export type OpenAnswer = (index: number, onTokens: (count: number) => void) => Promise<Answer>;

export interface AnswerDelays {
  readonly tokenCount: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
}

/** `onStart` is called after the set-up, and `onEnd` before the answers are closed. Rejects if a token does not arrive. */
export async function playAnswers(
  open: OpenAnswer,
  { answerCount, seconds }: { readonly answerCount: number; readonly seconds: number },
  { onStart, onEnd }: { readonly onStart: () => void; readonly onEnd: () => void },
): Promise<AnswerDelays> {
  const tokenCount = answerCount * Math.floor((seconds * 1000) / TOKEN_INTERVAL_MS);
  /** The answers take turns, so token `n` belongs to the answer `n % answerCount`. */
  const gapMs = TOKEN_INTERVAL_MS / answerCount;
  const delaysMs: number[] = [];
  const answers: Answer[] = [];
  let startedMs = 0;
  let arrivedCount = 0;
  try {
    await forEachParallel(answerCount, async (index) => {
      let next = index;
      answers[index] = await open(index, (count) => {
        const elapsedMs = performance.now() - startedMs;
        arrivedCount += count;
        for (let token = 0; token < count; token++, next += answerCount)
          if (next * gapMs >= SETTLE_MS) delaysMs.push(elapsedMs - next * gapMs);
      });
    });
    await Bun.sleep(200);
    onStart();
    startedMs = performance.now();
    for (let token = 0; token < tokenCount; await Bun.sleep(1)) {
      const dueCount = Math.min(tokenCount, (performance.now() - startedMs) / gapMs);
      for (; token < dueCount; token++) answers[token % answerCount]?.produce();
    }
    const deadlineMs = performance.now() + DRAIN_MS_MAX;
    while (arrivedCount < tokenCount && performance.now() < deadlineMs) await Bun.sleep(5);
    if (arrivedCount !== tokenCount) throw new Error(`${arrivedCount} of ${tokenCount} tokens arrived`);
    onEnd();
    return { tokenCount, p50Ms: percentile(delaysMs, 0.5), p99Ms: percentile(delaysMs, 0.99) };
  } finally {
    await Promise.all(answers.map((answer) => answer.close()));
  }
}

export function countMarks(chunk: Uint8Array): number {
  const mark = MARK.charCodeAt(0);
  let count = 0;
  for (let at = chunk.indexOf(mark); at >= 0; at = chunk.indexOf(mark, at + 1)) count += 1;
  return count;
}
