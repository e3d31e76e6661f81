/**
 * Lets clients treat the output of a job as a stream under `{source}/output/`, although most outputs have none until a client names them.
 * It runs on the node that got the request. The caller has checked the token against the name, and the queue needs no further right.
 */
import { isJobOutputName } from "../../../domain/job-output-name.ts";
import { isPicoError } from "../../../lib/errors.ts";
import { supports } from "../../../metadata/commands/features.ts";
import { requireCurrentView } from "../../../metadata/log/refresh-view.ts";
import type { JobOrigin } from "../../../wire/jobs.ts";
import { type DefineOwnerMethod, type OwnerCall, readOnly } from "../../cluster/owner-calls.ts";
import type { Coordinator, CoordinatorDeps } from "../coordinator/coordinator.ts";
import { findOutputOfQueue } from "./output-expiry.ts";

export class OutputNames {
  readonly #reveal: OwnerCall<[JobOrigin], void>;

  constructor(
    private readonly deps: Pick<CoordinatorDeps, "metadata" | "cluster">,
    define: DefineOwnerMethod<Coordinator>,
  ) {
    this.#reveal = readOnly(
      define("revealOutput", (queue, [origin]: [JobOrigin]) => queue.withJobs(() => queue.outputs.reveal(origin), false), { since: 14 }),
    );
  }

  /** See `QueueService.revealOutput`. */
  reveal(name: string, use: "read" | "change"): Promise<void> | null {
    if (!isJobOutputName(name)) return null;
    // A crash may have left the records in the queue too. They must be gone from there before the stream grows or is deleted.
    return use === "read" && this.deps.cluster.exists(name) ? null : this.#ask(name);
  }

  async #ask(name: string): Promise<void> {
    const { metadata, cluster } = this.deps;
    const find = (): ReturnType<typeof findOutputOfQueue> =>
      supports(metadata.view, "inlineRecords") ? findOutputOfQueue(metadata.view, name) : null;
    if (find() === null && !cluster.exists(name)) await requireCurrentView(metadata);
    const output = find();
    if (output === null) return;
    try {
      await this.#reveal(output.queueId, [output.origin]);
    } catch (error) {
      // The streams of a queue that cannot be loaded must still be usable.
      if (!isPicoError(error, "corrupt") || !cluster.exists(name)) throw error;
    }
  }
}
