/**
 * Plays many answers of a model side by side, and measures when each token reaches its reader.
 *
 * Tokens are due on a fixed schedule, and a delay counts from that time. So a server that slows its writers down does not look faster.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { percentile } from "../lib/statistics.ts";
import { forEachParallel } from "../lib/stream-client.ts";

export const TOKEN_INTERVAL_MS = 25;
/** Ends each token's text, and occurs nowhere else in what a server sends. */
export const MARK = "^";
export const TOKEN = { type: "text-delta", id: "0", delta: ` word${MARK}` };
/** The delays of the first tokens are left out, because they include the end of the set-up. */
const SETTLE_MS = 500;
const DRAIN_MS_MAX = 30_000;
/** An answer is opened 250 ms before its first token is due, as a model takes that long. A slower opening delays its tokens. */
const LEAD_TOKENS = 10;

/** One answer with its writer and its reader. */
export interface Answer {
  /** The model has produced a token. */
  produce(): void;
  close(): unknown;
}

/** Resolves once the reader is waiting. It calls `onTokens` with the number of tokens that have arrived together. */
export type OpenAnswer = (index: number, onTokens: (count: number) => void) => Promise<Answer>;

export interface AnswerLoad {
  /** How many answers get tokens at any time. */
  readonly answerCount: number;
  readonly seconds: number;
  /** Each answer ends after this long, and a new one takes its place. The ends are spread evenly. By default, none ends. */
  readonly answerSeconds?: number;
}

export interface AnswerDelays {
  readonly tokenCount: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  /** The median time to open an answer under the load. */
  readonly openingMs: number;
}

/** Takes tokens on schedule, even if its answer is not open yet. */
class ScheduledAnswer {
  readonly opened: Promise<void>;
  #answer: Answer | null = null;
  #overdueCount = 0;

  constructor(opening: Promise<Answer>) {
    this.opened = opening.then((answer) => {
      this.#answer = answer;
      for (; this.#overdueCount > 0; this.#overdueCount--) answer.produce();
    });
  }

  produce(): void {
    if (this.#answer === null) this.#overdueCount += 1;
    else this.#answer.produce();
  }

  async close(): Promise<void> {
    await this.opened;
    await this.#answer?.close();
  }
}

/** `onStart` is called after the set-up, and `onEnd` before the last answers are closed. Rejects if a token does not arrive. */
export async function playAnswers(
  open: OpenAnswer,
  { answerCount, seconds, answerSeconds }: AnswerLoad,
  { onStart, onEnd }: { readonly onStart: () => void; readonly onEnd: () => void },
): Promise<AnswerDelays> {
  const tokenCount = answerCount * tokensIn(seconds);
  /** The answers take turns, so token `n` belongs to the slot `n % answerCount`. */
  const gapMs = TOKEN_INTERVAL_MS / answerCount;
  const delaysMs: number[] = [];
  const openingsMs: number[] = [];
  const current = new Map<number, ScheduledAnswer>();
  const upcoming = new Map<number, ScheduledAnswer>();
  const closings: Promise<void>[] = [];
  let startedMs = 0;
  let arrivedCount = 0;

  function openFrom(firstToken: number): ScheduledAnswer {
    let next = firstToken;
    const opening = open(firstToken % answerCount, (count) => {
      const elapsedMs = performance.now() - startedMs;
      arrivedCount += count;
      for (let token = 0; token < count; token++, next += answerCount)
        if (next * gapMs >= SETTLE_MS) delaysMs.push(elapsedMs - next * gapMs);
    });
    return new ScheduledAnswer(opening);
  }

  function replaceIfDue(token: number, answerTokens: number): void {
    const slot = token % answerCount;
    const phase = (Math.floor(token / answerCount) + Math.floor((slot * answerTokens) / answerCount)) % answerTokens;
    if (phase === 0) {
      const answer = openFrom(token + LEAD_TOKENS * answerCount);
      upcoming.set(slot, answer);
      void answer.opened.then(() => openingsMs.push(performance.now() - startedMs - token * gapMs));
    } else if (phase === LEAD_TOKENS) {
      const ended = current.get(slot);
      const successor = upcoming.get(slot);
      if (ended === undefined || successor === undefined) return;
      closings.push(ended.close());
      current.set(slot, successor);
      upcoming.delete(slot);
    }
  }

  try {
    await forEachParallel(answerCount, async (slot) => {
      const answer = openFrom(slot);
      current.set(slot, answer);
      await answer.opened;
    });
    await sleep(200);
    onStart();
    startedMs = performance.now();
    for (let token = 0; token < tokenCount; await sleep(1)) {
      const dueCount = Math.min(tokenCount, (performance.now() - startedMs) / gapMs);
      for (; token < dueCount; token++) {
        if (answerSeconds !== undefined) replaceIfDue(token, tokensIn(answerSeconds));
        current.get(token % answerCount)?.produce();
      }
    }
    const deadlineMs = performance.now() + DRAIN_MS_MAX;
    while (arrivedCount < tokenCount && performance.now() < deadlineMs) await sleep(5);
    if (arrivedCount !== tokenCount) throw new Error(`${arrivedCount} of ${tokenCount} tokens arrived`);
    onEnd();
  } finally {
    await Promise.all([...closings, ...[...current.values(), ...upcoming.values()].map((answer) => answer.close())]);
  }
  return { tokenCount, p50Ms: percentile(delaysMs, 0.5), p99Ms: percentile(delaysMs, 0.99), openingMs: percentile(openingsMs, 0.5) };
}

/**
 * Plays whole answers without a schedule: each gets its next token once all have shown the previous one. So the number of requests does not
 * depend on the speed of the machine. Returns the number of tokens.
 */
export async function playInLockstep(open: OpenAnswer, { answerCount, seconds }: AnswerLoad): Promise<number> {
  let missingCount = 0;
  let onArrived = (): void => {};
  const onTokens = (count: number): void => {
    missingCount -= count;
    if (missingCount === 0) onArrived();
  };
  const answers = await Promise.all(Array.from({ length: answerCount }, (_, index) => open(index, onTokens)));
  for (let token = 0; token < tokensIn(seconds); token++) {
    missingCount = answerCount;
    await new Promise<void>((resolve) => {
      onArrived = resolve;
      for (const answer of answers) answer.produce();
    });
  }
  await Promise.all(answers.map((answer) => answer.close()));
  return answerCount * tokensIn(seconds);
}

function tokensIn(seconds: number): number {
  return Math.floor((seconds * 1000) / TOKEN_INTERVAL_MS);
}

export function countMarks(chunk: Uint8Array): number {
  const mark = MARK.charCodeAt(0);
  let count = 0;
  for (let at = chunk.indexOf(mark); at >= 0; at = chunk.indexOf(mark, at + 1)) count += 1;
  return count;
}
