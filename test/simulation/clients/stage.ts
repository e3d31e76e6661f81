/** The state that actors share (the world, the stream plans and the requests), and their base classes. */

import type { Retention } from "../../../src/metadata/commands/retention.ts";
import type { Model } from "../model/model.ts";
import type { Prng } from "../world/prng.ts";
import type { World } from "../world/world.ts";
import type { Requests } from "./requests.ts";

/** A stream name, and how the run uses it. */
export interface StreamPlan {
  readonly name: string;
  readonly contentType: string;
  /** The sliding TTL in seconds, or null for none. */
  readonly ttlSeconds: bigint | null;
  /** The retention that the stream is created with. If absent, it never gets one. */
  readonly retention?: Retention;
  readonly isDeletable: boolean;
  readonly isClosable: boolean;
  /** The stream to fork from, or null if this is not a fork. */
  readonly sourceName: string | null;
}

export interface Stage {
  readonly world: World;
  readonly model: Model;
  readonly requests: Requests;
  readonly plans: readonly StreamPlan[];
  /** Set when the main phase ends. Actors finish their current action and stop. */
  isOver: boolean;
  /** Multiplies the actors' pauses. It is above 1 during a long outage, which the run waits out. */
  slowdown: number;
  /** The mean extra pause for clients that have completed their operations while the run waits for more faults. */
  restMs: number;
  /** True time at which a paused node, possibly considered dead, resumes. Clients skip their extra pause around then. */
  rushAtMs: number;
}

/** Limits the slowed-down pause, because the run waits for every actor at the end. */
const SLOWED_PAUSE_MS_MAX = 60_000;

/** The window before and after `rushAtMs`. */
const RUSH_MS = 500;

/** A named source of load or faults. Repeats one action until the main phase ends. */
export abstract class Actor {
  protected readonly prng: Prng;

  constructor(
    protected readonly stage: Stage,
    readonly name: string,
    /** Mean pause between actions, in true milliseconds. */
    private readonly thinkMs: number,
  ) {
    this.prng = stage.world.prng.branch(`actor ${name}`);
  }

  protected abstract act(): Promise<void>;

  protected drawRestMs(): number {
    return 0;
  }

  async run(): Promise<void> {
    while (!this.stage.isOver) {
      await this.#think();
      if (!this.stage.isOver) await this.act();
    }
  }

  async #think(): Promise<void> {
    const ms = this.prng.around(this.thinkMs) + this.drawRestMs();
    const { slowdown } = this.stage;
    await this.sleep(slowdown === 1 ? ms : Math.max(ms, Math.min(ms * slowdown, SLOWED_PAUSE_MS_MAX)));
  }

  protected sleep(ms: number): Promise<void> {
    return this.stage.world.scheduler.sleep(ms, `${this.name} thinks`);
  }

  protected pickPlan(): StreamPlan {
    return this.prng.pick(this.stage.plans);
  }
}

/** An actor that sends requests instead of injecting faults. */
export abstract class ClientActor extends Actor {
  /** True for all writers of about half of the runs. */
  readonly #sharesAppends = this.stage.world.prng.branch("shared appends").chance(0.5);

  /** Whether the next append goes in a shared request. */
  protected drawIsShared(): boolean {
    return this.#sharesAppends && this.prng.chance(0.6);
  }

  protected override drawRestMs(): number {
    const { restMs, rushAtMs, world } = this.stage;
    const ms = this.prng.around(restMs);
    return world.nowMs > rushAtMs + RUSH_MS ? ms : Math.min(ms, Math.max(0, rushAtMs - RUSH_MS - world.nowMs));
  }
}
