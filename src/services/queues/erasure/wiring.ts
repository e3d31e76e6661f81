/** Defines the calls by which an erasure has a queue cancel its erased jobs. This feature has no background task, and keeps nothing in memory. */
import { readOnly } from "../../cluster/owner-calls.ts";
import type { CallKinds } from "../core/calls.ts";
import type { Core } from "../core/delivery/wiring.ts";
import type { DeadLetters } from "../dead-letters/wiring.ts";
import type { Results } from "../results/wiring.ts";
import type { Workflows } from "../workflows/wiring.ts";
import { ErasedJobs, letterStreamsOf, type Search, type SearchProgress } from "./erased-jobs.ts";

interface Features {
  readonly core: Core;
  readonly deadLetters: DeadLetters;
  readonly results: Results;
  readonly workflows: Workflows;
}

export function defineErasureCalls({ define }: CallKinds<Features>) {
  const cancelErased = define("cancelErasedJobs", (queue, [search, progress]: [Search, SearchProgress | null]) => {
    const { context, core, deadLetters, results, workflows } = queue;
    const erasedJobs = new ErasedJobs(context, {
      intake: core.intake,
      deadLetters,
      outputs: results.outputs,
      watchers: workflows.watchers,
    });
    return queue.respondAfter(() => erasedJobs.step(search, progress));
  });
  const letterStreams = define("letterStreams", (queue, _: []) => queue.respondAfter(async () => letterStreamsOf(queue.context)));
  // A step is safe to repeat, so a lost response does not make its outcome unknown.
  return { cancelErased: readOnly(cancelErased), letterStreams: readOnly(letterStreams) };
}
