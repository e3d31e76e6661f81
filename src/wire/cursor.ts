/**
 * Cache-busting cursors for live reads. A cursor is the number of a 20 s interval, not a position in a stream. A client that
 * sends the current cursor or a later one gets a greater one back, so that a cache cannot serve it the same page forever
 * (Durable Streams protocol, section 10.1).
 */
import { type Random, randomBelow } from "../lib/random.ts";
import { parseStrictU64 } from "./integers.ts";

const INTERVAL_MS = 20_000;

export interface CursorRule {
  /** Wall-clock origin of interval 0. */
  readonly epochMs: number;
  /** A random number of intervals, from 1 to this value, is added to the client's cursor. */
  readonly jitterMax: number;
}

export const PICO_CURSOR: CursorRule = { epochMs: 0, jitterMax: 60 };
/** Intervals since 2024-10-09; up to an hour of jitter. */
export const DURABLE_STREAMS_CURSOR: CursorRule = { epochMs: Date.UTC(2024, 9, 9), jitterMax: 180 };

/** Returns the cursor for a response. `sent` is the client's cursor, if any; it is ignored unless it is a valid u64. */
export function cursorFor(rule: CursorRule, nowMs: number, sent: string | undefined, random: Random): bigint {
  const current = BigInt(Math.max(0, Math.floor((nowMs - rule.epochMs) / INTERVAL_MS)));
  const client = sent === undefined ? null : parseStrictU64(sent);
  if (client === null || client < current) return current;
  return client + 1n + BigInt(randomBelow(random, rule.jitterMax));
}
