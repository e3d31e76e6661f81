/** Erases keys from one stream or topic, and follows each erasure. It has the laws checked the moment that it sees a milestone. */
import type { ErasureStatus } from "../../../../src/wire/erasure.ts";
import type { ErasureRequest } from "../../model/erasures/erasure-model.ts";
import { ErasureActor, type ErasureStage } from "./erasure-stage.ts";
import { milestoneOf } from "./followed-request.ts";

const POLL_MS = 5000;
/** The probability of a further request after each poll. */
const OVERLAP_CHANCE = 0.05;
/** About as long as a node needs to apply a command. */
const APPLY_MS = 20;
/** Much longer than the second delete of an object, the longest backoff and all the steps of the database's clock. */
const GONE_MS_MAX = 30 * 60_000;

export class KeyEraser extends ErasureActor {
  #wake = (): void => {};
  #status: ErasureStatus | null = null;

  constructor(
    shared: ErasureStage,
    readonly streamName: string,
    /** Asks for the stream's records in every way. */
    private readonly readAll: () => Promise<void>,
  ) {
    super(shared, `eraser of ${streamName}`, shared.options.eraseEveryMs);
  }

  protected async act(): Promise<void> {
    if (this.#unfinished().length === 0) await this.start();
    while (this.#unfinished().length > 0 && !this.stage.isOver) {
      await this.#poll();
      if (this.prng.chance(OVERLAP_CHANCE)) await this.start();
    }
  }

  /** Call it when the log has a new stage. A copy that is deleted just after "gone" would escape a slow poll. */
  wake(): void {
    this.stage.world.scheduler.schedule(APPLY_MS, `${this.name} wakes`, () => this.#wake());
  }

  async start(): Promise<void> {
    const { prng, streamName: name } = this;
    const { model, createdNames } = this.shared;
    const records = model.recordsOf(name);
    if (!createdNames.includes(name) || records.length === 0) return;
    const request = model.newRequest(
      name,
      Array.from({ length: prng.between(1, 4) }, () => prng.pick(records).keyText),
    );
    const keys = [...request.keys].map((key) => Buffer.from(key));
    const response = await this.askAnyNode("erase", `${name} ${[...request.keys]}`, ({ erasures }) => erasures.start(name, keys));
    if (response.kind !== "value") return;
    this.stage.world.check(request.startedMs !== null, () => `an erasure of ${name} was accepted, but is not in the log`);
    if (this.#unfinished().length > 1) this.stage.world.trace.count("erasure requested during another");
    await this.#note(request, response.value);
  }

  /** Call it once the faults have ended. */
  async awaitGone(): Promise<void> {
    const { world } = this.stage;
    const endMs = world.nowMs + GONE_MS_MAX;
    while (this.#unfinished().length > 0) {
      const stuck = (): string =>
        `the erasure of ${this.streamName} is stuck, though all faults have ended: ${JSON.stringify(this.#status)}`;
      world.check(world.nowMs < endMs, stuck);
      await this.#poll();
    }
  }

  #unfinished(): ErasureRequest[] {
    return this.shared.model.requestsOf(this.streamName).filter(({ startedMs, goneMs }) => startedMs !== null && goneMs === null);
  }

  async #poll(): Promise<void> {
    const { streamName: name } = this;
    const { promise: woken, resolve } = Promise.withResolvers<void>();
    this.#wake = resolve;
    for (const request of this.#unfinished()) {
      const response = await this.askAnyNode("erasure status", name, ({ erasures }) => erasures.status(name, request.ids?.requestId));
      if (response.kind === "value") await this.#note(request, response.value);
    }
    if (this.#unfinished().length > 0) await Promise.race([woken, this.sleep(POLL_MS)]);
  }

  async #note(request: ErasureRequest, status: ErasureStatus): Promise<void> {
    this.#status = status;
    if (status.isFailing) this.stage.world.trace.count("erasure failing");
    const milestone = request.ids === null ? "started" : milestoneOf(request.ids, status);
    if (milestone !== "started") await this.#reach(request, milestone);
  }

  async #reach(request: ErasureRequest, milestone: "unreadable" | "gone"): Promise<void> {
    const { world } = this.stage;
    const { tables, bytes } = this.shared;
    if ((milestone === "gone" ? request.goneMs : request.unreadableMs) !== null) return;
    world.trace.note(`the erasure of ${[...request.keys]} from ${this.streamName} is ${milestone}`);
    world.trace.count(`erasure ${milestone}${world.faultsOn ? " under faults" : ""}`);
    request.unreadableMs ??= world.nowMs;
    tables.checkSnapshots(this.streamName);
    if (milestone === "gone") {
      request.goneMs = world.nowMs;
      bytes.checkGone(request);
    }
    await this.readAll();
  }
}
