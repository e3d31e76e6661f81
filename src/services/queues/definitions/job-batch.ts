/**
 * Collects the responses to a batch in which a worker sends the steps or reports of many jobs. One slow or failed request must not delay
 * the others, so its response is null, and the worker then repeats that request alone.
 */
import { type Clock, settlesWithin } from "../../../lib/clock.ts";
import { isPicoError } from "../../../lib/errors.ts";

/**
 * How long a response waits for the others of its batch. One job may need the database, or a node that is down. The time counts from the
 * first response, so that a store that is slow for all of them causes no repeats.
 */
const STRAGGLER_WAIT_MS = 500;

interface BatchDeps {
  readonly clock: Clock;
  readonly inBackground: (work: Promise<unknown>) => void;
}

/** A response is null if its request has failed or is still running. In both cases it may yet take effect. */
export async function collectResponses<Response>(
  { clock, inBackground }: BatchDeps,
  requests: readonly Promise<Response | null>[],
): Promise<(Response | null)[]> {
  if (requests.length === 0) return [];
  const responses = requests.map((): Response | null => null);
  const collecting = requests.map(async (request, at) => {
    try {
      responses[at] = await request;
    } catch (error) {
      if (!isPicoError(error)) throw error;
    }
  });
  const all = Promise.all(collecting);
  await Promise.race([all, ...collecting]);
  // A lone request has none to wait for, and needs no timer.
  if (requests.length === 1 || (await settlesWithin(clock, all, STRAGGLER_WAIT_MS))) await all;
  else inBackground(all);
  return [...responses];
}
