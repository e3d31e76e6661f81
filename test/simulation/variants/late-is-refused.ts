/** Treats a release, delete or expiry that times out as rejected, and keeps serving the stream. */

import type { NodeCore } from "../../../src/core/node-core.ts";
import { type Clock, sleep } from "../../../src/lib/clock.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import type { Command } from "../../../src/metadata/commands/command.ts";

const FREEZING: ReadonlySet<Command["type"]> = new Set(["release_stream", "hand_over_stream", "delete_stream", "expire_stream"]);
const TIMEOUT_MS = 300;

export function treatTimeoutAsRejection({ metadata }: NodeCore, { clock }: { readonly clock: Clock }): void {
  const { propose } = metadata;
  metadata.propose = (command) => {
    const proposal = propose.call(metadata, command);
    if (!FREEZING.has(command.type)) return proposal;
    const late = sleep(clock, TIMEOUT_MS).then(() => {
      throw new PicoError("unavailable", "timed out");
    });
    const outcome = Promise.race([proposal.outcome, late]);
    outcome.catch(() => {});
    return { outcome, isSent: proposal.isSent, withdraw: () => proposal.withdraw() };
  };
}
