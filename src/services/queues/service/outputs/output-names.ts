/**
 * Lets clients treat the output of a job as a stream under `{source}/output/`, although most outputs have no stream until a client names
 * them. It runs on the node that got the request. It checks no token: the caller has checked the right to the stream's name, and that is
 * the only right needed.
 *
 * An output without a stream is kept within its queue's own storage. To reveal an output is to give it a real stream. Three calls to the
 * queue do that:
 *
 * - `reveal`: a request names an output that has events.
 * - `revealEarly`: a reader follows the name, so the stream is created even before the job's first event.
 * - `followAll`: a pattern matches the outputs of a whole queue, so they get streams for as long as it is followed.
 */

import { parseOutputName } from "../../../../domain/job-output-name.ts";
import { mapConcurrently } from "../../../../lib/async/map-concurrently.ts";
import { isPicoError } from "../../../../lib/errors.ts";
import { refreshView, requireCurrentView } from "../../../../metadata/log/refresh-view.ts";
import { findOutputOfQueue, namesJobOutput } from "../../../../metadata/state/job-outputs.ts";
import type { JobOrigin } from "../../../../wire/jobs.ts";
import { type OwnerCall, readOnly } from "../../../cluster/owner-calls.ts";
import type { JobOutputs } from "../../../readers/job-outputs.ts";
import type { OutputList, OutputSource } from "../../../streams/listing/output-cursor.ts";
import type { Coordinator, CoordinatorDeps } from "../../coordinator/coordinator.ts";
import type { CallKinds } from "../../core/calls.ts";
import { type OutputUse, queueOfStream } from "../../definitions/queue-service.ts";
import { SPILLED_OUTPUTS_MAX } from "../../results/storage/moves/bulk-spills.ts";
import { hasFollowLease, isFollowRenewalDue } from "../../results/storage/output-followers.ts";
import { OutputPrefixes } from "./output-prefixes.ts";

const CONCURRENT_NAMES_MAX = 64;
/** Low, because each queue whose outputs are followed may create thousands of streams. */
const CONCURRENT_QUEUES_MAX = 8;
const NO_OUTPUTS: OutputList = { outputs: [], next: null, readCount: 0 };
const TOO_MANY_OUTPUTS =
  "a pattern has begun to match the outputs of a queue with many results; it sees only the newest of the earlier ones";

type OutputNamesDeps = Pick<CoordinatorDeps, "log" | "metadata" | "cluster">;

export class OutputNames implements JobOutputs, OutputSource {
  readonly #prefixes: OutputPrefixes;
  readonly #reveal: OwnerCall<[JobOrigin], void>;
  readonly #revealEarly: OwnerCall<[JobOrigin], void>;
  readonly #followAll: OwnerCall<[], void>;
  readonly #list: OwnerCall<[after: string, limit: number], OutputList>;

  constructor(
    private readonly deps: OutputNamesDeps,
    { define, defineRead }: CallKinds<Coordinator>,
  ) {
    this.#prefixes = new OutputPrefixes(deps.metadata);
    this.#reveal = defineRead("reveal", (queue, [origin]) => queue.respondAfter(() => queue.results.outputs.reveal(origin)));
    this.#revealEarly = defineRead("revealEarly", (queue, [origin]) => queue.respondAfter(() => queue.results.outputs.revealEarly(origin)));
    this.#followAll = defineRead("followAll", (queue) => this.#followHere(queue));
    // Unlike the calls above, this one fails instead of waiting for a failover. A list of streams can then end its page before this queue.
    this.#list = readOnly(
      define("list", (queue, [after, limit]) => queue.respondAfter(() => queue.results.jobStreams.listOutputs(after, limit))),
    );
  }

  isOutput(name: string): boolean {
    return namesJobOutput(this.deps.metadata.view, name);
  }

  /** Like `isOutput`, but first catches up with the command log if the view may be too old to show the output or its queue. */
  async isOutputNow(name: string): Promise<boolean> {
    const { metadata, cluster } = this.deps;
    if (parseOutputName(name) !== null && !cluster.exists(name)) await requireCurrentView(metadata);
    return this.isOutput(name);
  }

  /**
   * Call it before a request that names a stream. If the name is that of a job's output with events, the stream exists once this resolves.
   * Returns null if there is nothing to wait for. `use` says whether the request reads, follows or changes the stream.
   */
  reveal(name: string, use: OutputUse): Promise<void> | null {
    if (parseOutputName(name) === null) return null;
    const exists = this.deps.cluster.exists(name);
    if (exists && !this.isOutput(name)) return null;
    // If the stream exists, a read needs nothing more. But a crash may have left a copy of its records in the queue, and that copy must be
    // removed before the stream grows or is deleted.
    return use !== "change" && exists ? null : this.#ask(name, use);
  }

  /** Asks the output's queue to give it a stream. It does nothing if no existing queue has an output of this name. */
  async #ask(name: string, use: OutputUse): Promise<void> {
    const { metadata, cluster } = this.deps;
    const find = (): ReturnType<typeof findOutputOfQueue> => findOutputOfQueue(metadata.view, name);
    // The view, which is this node's copy of the cluster's metadata, may be too old to show a new queue.
    if (find() === null && !cluster.exists(name)) await requireCurrentView(metadata);
    const output = find();
    if (output === null) return;
    try {
      await (use === "follow" ? this.#revealEarly : this.#reveal)(output.queueId, [output.origin]);
    } catch (error) {
      // A corrupt queue cannot be loaded. If the output has a stream already, the request can go on with that.
      if (!isPicoError(error, "corrupt") || !cluster.exists(name)) throw error;
    }
    // The queue may have created the stream on another node, and the caller looks it up in this node's view.
    if (!cluster.exists(name)) await requireCurrentView(metadata);
  }

  async followNames(names: Iterable<string>): Promise<void> {
    const outputs = [...names].filter((name) => parseOutputName(name) !== null);
    await mapConcurrently(outputs, CONCURRENT_NAMES_MAX, (name) => this.#unlessCorrupt(this.reveal(name, "follow")));
  }

  /** Returns, for each queue, the text with which the names of its outputs begin. */
  prefixes(): readonly string[] {
    return this.#prefixes.all();
  }

  isFollowed(output: string): boolean {
    const { metadata } = this.deps;
    const queueId = findOutputOfQueue(metadata.view, output)?.queueId;
    return queueId !== undefined && hasFollowLease(metadata, queueId);
  }

  /** Returns the prefixes of only those queues that may have outputs without a stream, and that a list of streams must therefore ask. */
  listedPrefixes(): readonly string[] {
    return this.#prefixes.withHiddenOutputs();
  }

  /**
   * Makes the queues with these prefixes give every output a stream. That lasts for a limited time, so a reader calls this repeatedly. A
   * queue is asked again only once less than half of its time is left.
   */
  async followPrefixes(prefixes: readonly string[]): Promise<void> {
    const { metadata } = this.deps;
    const queueIds = prefixes.flatMap((prefix) => this.#prefixes.queueIdOf(prefix) ?? []);
    const dueIds = queueIds.filter((queueId) => isFollowRenewalDue(metadata, queueId));
    if (dueIds.length === 0) return;
    await mapConcurrently(dueIds, CONCURRENT_QUEUES_MAX, (queueId) => this.#unlessCorrupt(this.#followAll(queueId, [])));
    await requireCurrentView(metadata);
  }

  /** Handles `followAll` in the queue's coordinator. */
  async #followHere(queue: Coordinator): Promise<void> {
    const hasRevealedAll = await queue.respondAfter(() => queue.results.jobStreams.followOutputs());
    if (!hasRevealedAll) this.deps.log.warn(TOO_MANY_OUTPUTS, { queue: queueOfStream(queue.log.name), matchedCount: SPILLED_OUTPUTS_MAX });
  }

  /** Lists the outputs that have no stream, of the queue with this prefix. The caller finds the others in the view. */
  async list(prefix: string, after: string, limit: number): Promise<OutputList> {
    const queueId = this.#prefixes.queueIdOf(prefix);
    const done = queueId === null ? null : await this.#unlessCorrupt(this.#list(queueId, [after, limit]));
    // The queue leaves out the outputs that have streams, and one may have got its stream just now. So the caller needs a current view. If
    // the database is down, the old view will do, because no stream can be created then.
    await refreshView(this.deps.metadata);
    return done?.result ?? NO_OUTPUTS;
  }

  /** No retry brings the outputs of a corrupt queue back, so that queue must not make a list or a reader of all other streams fail. */
  async #unlessCorrupt<Result>(call: Promise<Result> | null): Promise<Result | null> {
    try {
      return await call;
    } catch (error) {
      if (!isPicoError(error, "corrupt")) throw error;
      this.deps.log.warn("failed to read the outputs of a queue; lists and readers see only those that have streams", { error });
      return null;
    }
  }
}
