/** Erases keys from one source, without waiting for its earlier requests, and follows each. It has the laws checked at every milestone. */
import { describeErasure } from "../../../../src/services/erasure/status.ts";
import type { ErasureMilestone, ErasureStatus } from "../../../../src/wire/erasure.ts";
import { covers, type JobErasure } from "../../model/erasures/job-model.ts";
import { SHARED_LETTERS } from "../../scenario/job-erasure-options.ts";
import { type FollowedRequest, milestoneOf } from "../erasures/followed-request.ts";
import { JobErasureActor, type JobErasureStage } from "./job-erasure-stage.ts";
import type { JobViewer } from "./job-viewer.ts";
import type { MarkedOperator } from "./marked-operator.ts";

const POLL_MS = 10_000;
const CHANGES_PER_REQUEST = 6;
/** Much longer than a chain of further erasures, with the longest backoff and all the steps of the database's clock. */
const GONE_MS_MAX = 45 * 60_000;
/** It has no effect on the milestone. */
const ANY_SETUP = { hasBucket: false, hasMirror: false, isMetadataInPostgres: false, isWalInPostgres: false };

interface AcceptedRequest {
  readonly erasure: JobErasure;
  readonly ids: FollowedRequest;
  status: ErasureStatus;
  /** Ends the pause between two polls. Null until the request is followed. */
  wake: (() => void) | null;
}

export class SourceEraser extends JobErasureActor {
  readonly #unfinished = new Set<AcceptedRequest>();

  constructor(
    shared: JobErasureStage,
    private readonly source: string,
    private readonly viewer: JobViewer,
    private readonly operator: MarkedOperator,
  ) {
    super(shared, `eraser of ${source}`, shared.options.eraseEveryMs);
  }

  protected async act(): Promise<void> {
    await this.start();
    this.#followAll();
    // Without faults, the first stages of an erasure take less time than the operator's own pause.
    for (let count = 0; count < CHANGES_PER_REQUEST && !this.stage.isOver; count++) {
      await this.operator.changeOneJob();
      await this.sleep(this.prng.magnitude(1, 500));
    }
  }

  /** Makes a request, but does not follow it yet. */
  async start(): Promise<void> {
    const { prng, source } = this;
    const { world } = this.stage;
    const { model } = this.shared;
    const jobs = model.jobs.filter((job) => job.source === source || source === SHARED_LETTERS);
    if (jobs.length === 0) return;
    const keys = Array.from({ length: prng.between(1, 3) }, () => prng.pick(jobs).key);
    const response = await this.askAnyNode("erase jobs", `${source} ${keys}`, async ({ erasures, process }) => {
      const erasure = model.newErasure(source, keys);
      const noteEnd = (): void => {
        erasure.answeredMs = Math.min(erasure.answeredMs, world.nowMs);
      };
      const unlisten = process.onDeath(noteEnd);
      try {
        return { erasure, status: await erasures.start(source, keys.map(toBytes)) };
      } finally {
        noteEnd();
        unlisten();
      }
    });
    if (response.kind !== "value") return;
    if (this.#unfinished.size > 0) world.trace.count("erasure requested during another");
    this.#unfinished.add({ ...response.value, ids: response.value.status, wake: null });
  }

  /** Call it when the log has a new stage. A copy that is removed just after a milestone would escape a slow poll. */
  wake(): void {
    const { state } = this.shared.log;
    const scopeId = state.topics.byName(this.source)?.topicId ?? state.streamByName(this.source)?.streamId ?? 0;
    for (const request of this.#unfinished) {
      const status = describeErasure(state, ANY_SETUP, scopeId, request.ids.requestId);
      if (status !== null && status.milestone !== request.status.milestone) request.wake?.();
    }
  }

  /** Call it once the faults have ended. */
  async awaitGone(): Promise<void> {
    const { world } = this.stage;
    const endMs = world.nowMs + GONE_MS_MAX;
    this.#followAll();
    for (const request of this.#unfinished) {
      while (this.#unfinished.has(request)) {
        const describe = (): string => JSON.stringify(request.status);
        world.check(world.nowMs < endMs, () => `an erasure of ${this.source} is stuck, though all faults have ended: ${describe()}`);
        await this.sleep(POLL_MS);
      }
    }
  }

  #followAll(): void {
    for (const request of this.#unfinished) if (request.wake === null) this.stage.world.spawn(this.#follow(request));
  }

  async #follow(request: AcceptedRequest): Promise<void> {
    const { source } = this;
    const { erasure, ids } = request;
    for (;;) {
      const { promise: woken, resolve } = Promise.withResolvers<void>();
      request.wake = resolve;
      const response = await this.askAnyNode("erasure status", source, ({ erasures }) => erasures.status(source, ids.requestId));
      if (response.kind === "value") {
        request.status = response.value;
        await this.#reach(erasure, milestoneOf(ids, response.value), response.value.unreached);
      }
      if (erasure.goneMs !== null) break;
      await Promise.race([woken, this.sleep(POLL_MS)]);
    }
    this.#unfinished.delete(request);
  }

  async #reach(erasure: JobErasure, milestone: ErasureMilestone, unreached: readonly string[]): Promise<void> {
    const { world } = this.stage;
    const { model, checker } = this.shared;
    const isFirst = erasure.unreadableMs === null;
    if (milestone === "started" || (milestone === "unreadable" && !isFirst)) return;
    world.trace.note(`the erasure of ${[...erasure.keys]} from ${this.source} is ${milestone}`);
    world.trace.count(`erasure ${milestone}${world.faultsOn ? " under faults" : ""}`);
    erasure.unreadableMs ??= world.nowMs;
    if (milestone === "gone") {
      erasure.goneMs = world.nowMs;
      erasure.unreached = unreached;
      checker.checkStores();
    }
    if (isFirst) await this.viewer.viewInEveryWay(model.jobs.filter((job) => covers(erasure, job)));
  }
}

function toBytes(key: string): Uint8Array {
  return Buffer.from(key);
}
