/** Variants in which retention removes records that are inside the limits. */

import type { CommandOf } from "../../../src/metadata/commands/outcome.ts";
import type { NodeCore } from "../../../src/node/core/node-core.ts";

type Trim = CommandOf<"trim_for_retention">;

/** Removes one record too many, if the stream is open and has one. */
export function trimOneMore({ metadata, streams }: NodeCore): void {
  const propose = metadata.propose.bind(metadata);
  const oneMore = (trim: Trim): Trim => {
    const tail = streams.inspect(trim.streamId)?.nextOffset ?? 0;
    return trim.startOffset < tail ? { ...trim, startOffset: trim.startOffset + 1 } : trim;
  };
  metadata.propose = (command, fences) => propose(command.type === "trim_for_retention" ? oneMore(command) : command, fences);
}

/** Proposes a rejected trim again under the stream's new limits, without a new search. */
export function trimUnderOldLimits({ metadata }: NodeCore): void {
  const propose = metadata.propose.bind(metadata);
  const repeat = (trim: Trim): void => {
    const retention = metadata.view.streamById(trim.streamId)?.settings.retention;
    if (retention !== undefined) propose({ ...trim, retention, olderThanMs: retention.ms === null ? null : 0 }).outcome.catch(() => {});
  };
  metadata.propose = (command, fences) => {
    const proposal = propose(command, fences);
    if (command.type === "trim_for_retention")
      proposal.outcome.then(
        (outcome) => (outcome.applied ? undefined : repeat(command)),
        () => {},
      );
    return proposal;
  };
}
