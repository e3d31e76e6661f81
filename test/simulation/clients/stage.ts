/** What actors share: the world, the names they work on, and the requests they may send. */

import type { Model } from "../model/model.ts";
import type { Prng } from "../world/prng.ts";
import type { World } from "../world/world.ts";
import type { Requests } from "./requests.ts";

/** A name of the run, and what is done with it. */
export interface StreamPlan {
  readonly name: string;
  readonly contentType: string;
  /** Sliding life in seconds; null: for ever. */
  readonly ttlSeconds: bigint | null;
  readonly isDeletable: boolean;
  readonly isClosable: boolean;
  /** Source to fork from; null: a stream of its own. */
  readonly sourceName: string | null;
}

export interface Stage {
  readonly world: World;
  readonly model: Model;
  readonly requests: Requests;
  readonly plans: readonly StreamPlan[];
  /** True once enough was done: actors finish what they have begun and end. */
  isOver: boolean;
  /** Actors think so many times as long. Above 1 something is under way that takes long, and the run waits for its end. */
  patience: number;
  /** Clients think so much longer, in the mean: they have done their operations, and the run waits for faults. */
  restMs: number;
  /** True time around which nobody rests: a node that others may have given up for dead goes on then. */
  rushAtMs: number;
}

/** Nobody thinks longer, whatever the patience: the run waits for it at its end. */
const PATIENT_MS_MAX = 60_000;

/** Before and behind `rushAtMs`. */
const RUSH_MS = 500;

/** A small, named piece of load: does one thing, again and again, until the stage is over. */
export abstract class Actor {
  protected readonly prng: Prng;

  constructor(
    protected readonly stage: Stage,
    readonly name: string,
    /** Mean pause between two acts, in true milliseconds. */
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
    const { patience } = this.stage;
    await this.sleep(patience === 1 ? ms : Math.max(ms, Math.min(ms * patience, PATIENT_MS_MAX)));
  }

  protected sleep(ms: number): Promise<void> {
    return this.stage.world.scheduler.sleep(ms, `${this.name} thinks`);
  }

  protected pickPlan(): StreamPlan {
    return this.prng.pick(this.stage.plans);
  }
}

/** An actor that sends requests, as against one that makes faults. */
export abstract class ClientActor extends Actor {
  protected override drawRestMs(): number {
    const { restMs, rushAtMs, world } = this.stage;
    const ms = this.prng.around(restMs);
    return world.nowMs > rushAtMs + RUSH_MS ? ms : Math.min(ms, Math.max(0, rushAtMs - RUSH_MS - world.nowMs));
  }
}
