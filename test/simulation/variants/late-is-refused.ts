/** Variants that treat a command that times out as rejected, and keep serving the stream that it may have changed. */

import { type Clock, sleep } from "../../../src/lib/clock.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import type { Command } from "../../../src/metadata/commands/command.ts";
import type { NodeCore } from "../../../src/node/core/node-core.ts";

const TIMEOUT_MS = 300;

export function treatTimeoutAsRejection(core: NodeCore, { clock }: { readonly clock: Clock }): void {
  rejectWhenLate(core, clock, ["release_stream", "hand_over_stream", "delete_stream", "expire_stream"]);
}

export function serveParentDuringReshape(core: NodeCore, { clock }: { readonly clock: Clock }): void {
  rejectWhenLate(core, clock, ["reshape"]);
}

function rejectWhenLate({ metadata }: NodeCore, clock: Clock, types: readonly Command["type"][]): void {
  const { propose } = metadata;
  metadata.propose = (command) => {
    const proposal = propose.call(metadata, command);
    if (!types.includes(command.type)) return proposal;
    const late = sleep(clock, TIMEOUT_MS).then(() => {
      throw new PicoError("unavailable", "timed out");
    });
    const outcome = Promise.race([proposal.outcome, late]);
    outcome.catch(() => {});
    return { outcome, isSent: proposal.isSent, withdraw: () => proposal.withdraw() };
  };
}
