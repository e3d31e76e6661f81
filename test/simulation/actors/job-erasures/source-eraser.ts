/** Erases keys from one source, without waiting for its earlier requests, and follows each. It has the laws checked at every milestone. */
import type { ErasureStatus } from "../../../../src/wire/erasure.ts";
import { covers, type JobErasure } from "../../model/erasures/job-model.ts";
import { SHARED_LETTERS } from "../../scenario/job-erasure-options.ts";
import { type FollowedRequest, milestoneOf } from "../erasures/followed-request.ts";
import { JobErasureActor, type JobErasureStage } from "./job-erasure-stage.ts";
import type { JobViewer } from "./job-viewer.ts";
import type { MarkedOperator } from "./marked-operator.ts";

const POLL_MS = 2000;
const CHANGES_PER_REQUEST = 6;
/** Much longer than a chain of further erasures, with the longest backoff and all the steps of the database's clock. */
const GONE_MS_MAX = 45 * 60_000;

export class SourceEraser extends JobErasureActor {
  /** The accepted requests that are not gone yet. */
  readonly #unfinished = new Map<JobErasure, FollowedRequest>();
  readonly #statuses = new Map<JobErasure, ErasureStatus>();
  #nextRequestMs = 0;

  constructor(
    shared: JobErasureStage,
    private readonly source: string,
    private readonly viewer: JobViewer,
    private readonly operator: MarkedOperator,
  ) {
    super(shared, `eraser of ${source}`, POLL_MS);
  }

  protected async act(): Promise<void> {
    const { nowMs } = this.stage.world;
    const isDue = this.#nextRequestMs > 0 && nowMs >= this.#nextRequestMs;
    if (isDue || this.#nextRequestMs === 0) this.#nextRequestMs = nowMs + this.prng.around(this.shared.options.eraseEveryMs);
    if (isDue) await this.start();
    await this.#poll();
  }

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
    if (!this.stage.isOver) world.spawn(this.#disturb());
    if (this.#unfinished.size > 0) world.trace.count("erasure requested during another");
    this.#unfinished.set(response.value.erasure, response.value.status);
  }

  /** Call it once the faults have ended. */
  async awaitGone(): Promise<void> {
    const { world } = this.stage;
    const endMs = world.nowMs + GONE_MS_MAX;
    while (this.#unfinished.size > 0) {
      const describe = (): string => JSON.stringify([...this.#unfinished.keys()].map((erasure) => this.#statuses.get(erasure))[0]);
      world.check(world.nowMs < endMs, () => `an erasure of ${this.source} is stuck, though all faults have ended: ${describe()}`);
      await this.sleep(POLL_MS);
      await this.#poll();
    }
  }

  /** Without faults, the first stages of an erasure take less time than a client's pause. */
  async #disturb(): Promise<void> {
    for (let count = 0; count < CHANGES_PER_REQUEST && !this.stage.isOver; count++) {
      await this.operator.changeOneJob();
      await this.sleep(this.prng.magnitude(1, 500));
    }
  }

  async #poll(): Promise<void> {
    for (const [erasure, accepted] of this.#unfinished) {
      const { source } = this;
      const response = await this.askAnyNode("erasure status", source, ({ erasures }) => erasures.status(source, accepted.requestId));
      if (response.kind !== "value") continue;
      this.#statuses.set(erasure, response.value);
      const milestone = milestoneOf(accepted, response.value);
      if (milestone !== "started") await this.#reach(erasure, milestone);
    }
  }

  async #reach(erasure: JobErasure, milestone: "unreadable" | "gone"): Promise<void> {
    const { world } = this.stage;
    const { model, checker } = this.shared;
    if (milestone === "unreadable" && erasure.unreadableMs !== null) return;
    world.trace.note(`the erasure of ${[...erasure.keys]} from ${this.source} is ${milestone}`);
    world.trace.count(`erasure ${milestone}${world.faultsOn ? " under faults" : ""}`);
    erasure.unreadableMs ??= world.nowMs;
    if (milestone === "gone") {
      erasure.goneMs = world.nowMs;
      this.#unfinished.delete(erasure);
      checker.checkStores();
    }
    await this.viewer.viewInEveryWay(model.jobs.filter((job) => covers(erasure, job)));
  }
}

function toBytes(key: string): Uint8Array {
  return Buffer.from(key);
}
