/** Keeps a request from waiting indefinitely for the database. */

import { PROPOSAL_WAIT_MS } from "../../domain/limits.ts";
import type { Clock } from "../../lib/clock.ts";
import { PicoError, unavailable } from "../../lib/errors.ts";
import type { Outcome } from "../commands/command.ts";
import type { Proposal } from "./metadata.ts";

/**
 * Waits a bounded time for the outcome of a proposal. On timeout, an unsent proposal is withdrawn and this throws
 * `unavailable`: nothing was changed. A sent one may still take effect, so this throws `unknown_outcome`.
 */
export async function awaitOutcome(clock: Clock, proposal: Proposal, name: string): Promise<Outcome> {
  const { promise, resolve, reject } = Promise.withResolvers<Outcome | null>();
  const timer = clock.schedule(PROPOSAL_WAIT_MS, () => resolve(null));
  proposal.outcome.then(resolve, reject);
  const outcome = await promise.finally(() => timer.cancel());
  if (outcome !== null) return outcome;
  // Only the client can say that nothing was changed, because an earlier attempt of the same call may have taken effect.
  if (proposal.withdraw()) throw unavailable(`stream ${name} is waiting for the database`);
  throw new PicoError("unknown_outcome", `stream ${name} is waiting for the database; the change may or may not take effect`, {
    name,
  });
}
