/** Takes a release, delete or expiry that has no outcome in time for one that never was: the stream is served on. */

import type { NodeCore } from "../../../src/core/node-core.ts";
import { type Clock, sleep } from "../../../src/lib/clock.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import type { Command } from "../../../src/metadata/commands/command.ts";

const FREEZING: ReadonlySet<Command["type"]> = new Set(["release_stream", "hand_over_stream", "delete_stream", "expire_stream"]);
const PATIENCE_MS = 300;

export function takeLateForRefused({ metadata }: NodeCore, { clock }: { readonly clock: Clock }): void {
  const { propose } = metadata;
  metadata.propose = (command) => {
    const proposal = propose.call(metadata, command);
    if (!FREEZING.has(command.type)) return proposal;
    const late = sleep(clock, PATIENCE_MS).then(() => {
      throw new PicoError("unavailable", "no answer in time");
    });
    const outcome = Promise.race([proposal.outcome, late]);
    outcome.catch(() => {});
    return { outcome, isSent: proposal.isSent, withdraw: () => proposal.withdraw() };
  };
}
