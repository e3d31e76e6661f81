/** Shortens the wait of a poll that is being repeated, or that passes through a stopping node. It then ends as after any timeout. */
import type { Exchange } from "../server/exchange.ts";

/** Passes `Exchange.isWaitBrief` on to another node. */
export const BRIEF_WAIT_HEADER = "pico-brief-wait";
/** Long enough to keep a client from polling in a tight loop. */
export const BRIEF_WAIT_MS = 1000;

export function allowedWaitMs({ isWaitBrief, headers }: Exchange, wantedMs: number): number {
  return isWaitBrief || headers[BRIEF_WAIT_HEADER] !== undefined ? Math.min(wantedMs, BRIEF_WAIT_MS) : wantedMs;
}
