/**
 * Appends of a producer whose first requests arrive out of order.
 *
 * Clients pipeline requests over several connections, so sequence 1 can overtake sequence 0. Within a known epoch that is a
 * `sequence_gap`, which clients resolve by retrying. At the start of an epoch the protocols prescribe 400, and clients drop the
 * batch. Such a request therefore waits a moment for its predecessor before it is rejected.
 */
import type { ProducerStamp } from "../../engine/records/tail-state.ts";
import { type Clock, sleep } from "../../lib/clock.ts";
import { isPicoError } from "../../lib/errors.ts";
import type { AppendResult } from "../../streams/stream-service.ts";

/** The pauses between attempts: two seconds in total. Few, because each attempt decodes the body again. */
const RETRY_PAUSES_MS = [20, 80, 300, 600, 1000] as const;

/** Clients keep only a few requests in flight, so a higher sequence has not overtaken sequence 0. */
const OVERTAKING_SEQ_MAX = 64n;

/** `attempt` decodes the body each time: decoded records can take 100 times its memory, so they are not held while waiting. */
export function appendInOrder(clock: Clock, producer: ProducerStamp | null, attempt: () => Promise<AppendResult>): Promise<AppendResult> {
  const mayHaveOvertaken = producer !== null && producer.seq > 0n && producer.seq <= OVERTAKING_SEQ_MAX;
  return mayHaveOvertaken ? attemptUntilInOrder(clock, attempt) : attempt();
}

async function attemptUntilInOrder(clock: Clock, attempt: () => Promise<AppendResult>): Promise<AppendResult> {
  for (const pauseMs of RETRY_PAUSES_MS) {
    try {
      return await attempt();
    } catch (error) {
      if (!isEarlyInEpoch(error)) throw error;
    }
    await sleep(clock, pauseMs);
  }
  return attempt();
}

function isEarlyInEpoch(error: unknown): boolean {
  return isPicoError(error, "bad_request") && error.facts.expected === "0" && error.facts.closedAt === undefined;
}
