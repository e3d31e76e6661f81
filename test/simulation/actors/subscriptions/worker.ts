/**
 * Processes the wakes of one subscription, as its webhook or by claiming them. While there are faults, it acknowledges in steps, reads
 * beyond a wake's tails, stalls and gives up. It sends no request unless a wake or an event has prompted it.
 */
import type { WebhookResponse } from "../../../../src/services/subscriptions/subscription-service.ts";
import type { Stage } from "../../clients/stage.ts";
import type { SubscriptionRequests } from "../../clients/subscription-requests.ts";
import type { KnownLink, Wake } from "../../cluster/watch-wakes.ts";
import type { UnitCatalog } from "../../model/groups/unit-catalog.ts";
import type { SubscriptionModel } from "../../model/subscriptions/subscription-model.ts";
import type { SubscriptionOptions } from "../../scenario/subscription-options.ts";
import type { Prng } from "../../world/prng.ts";

export interface WorkerDeps {
  readonly stage: Stage;
  readonly options: SubscriptionOptions;
  readonly catalog: UnitCatalog;
  readonly model: SubscriptionModel;
  readonly requests: SubscriptionRequests;
}

const RETRY_MS = 1000;
/** The mean pause during a long outage, which the run waits out. */
const SLOWED_PAUSE_MS = 20_000;
const GIVE_UP_CHANCE = 0.05;
const DONE: WebhookResponse = { status: 200, body: Buffer.from('{"done": true}') };
const ACCEPTED: WebhookResponse = { status: 202, body: new Uint8Array(0) };

export class Worker {
  /** Set it to end `follow`. */
  isStopped = false;
  readonly #prng: Prng;

  constructor(
    private readonly deps: WorkerDeps,
    private readonly name: string,
  ) {
    this.#prng = deps.stage.world.prng.branch(`actor ${name}`);
  }

  /** Handles a webhook's request. It calls back before or after its response, or responds with `done`. */
  async handle(wake: Wake): Promise<WebhookResponse> {
    const { stage, model } = this.deps;
    stage.world.trace.count("subscription webhook");
    if (stage.world.faultsOn && this.#prng.chance(0.6)) {
      const processed = this.#process(wake);
      if (this.#prng.chance(0.3)) await processed;
      else stage.world.spawn(processed);
      return ACCEPTED;
    }
    await this.#think();
    model.beginAck(wake, pendingOf(wake).map(atTail));
    return DONE;
  }

  /** Claims after each event in the wake stream, and repeats a claim only if it failed. */
  async follow(wakeStream: string): Promise<void> {
    const { stage, requests, options } = this.deps;
    const holder = this.name.padEnd(options.workerNameBytes);
    while (!(await requests.createWakeStream(wakeStream))) await this.#sleep(RETRY_MS);
    for (let position = 0; !this.isStopped; ) {
      const next = await requests.awaitEvents(wakeStream, position);
      const claimed = next === null || next === position ? null : await requests.claim(holder);
      if (next === null || claimed === null) await this.#sleep(RETRY_MS);
      else {
        position = next;
        if (claimed === "refused") continue;
        stage.world.trace.count("subscription claimed");
        // The worker keeps following, so that it may get the next wake while it stalls on this one.
        stage.world.spawn(this.#process(claimed));
      }
    }
  }

  async #process(wake: Wake): Promise<void> {
    const { stage, requests, catalog } = this.deps;
    const { world } = stage;
    const prng = this.#prng;
    const pending = pendingOf(wake);
    if (world.faultsOn && prng.chance(0.4)) {
      await this.#think();
      const halfway = pending.map((link) => ({ ...link, position: Math.ceil((link.position + link.tail) / 2) }));
      await requests.acknowledge(wake, halfway, false);
      if (prng.chance(0.2)) return requests.acknowledge(wake, [], true);
    }
    if (world.faultsOn && prng.chance(GIVE_UP_CHANCE)) return;
    await this.#think();
    const readAhead = (link: KnownLink) => ({ ...link, tail: Math.max(link.tail, catalog.tail(link.streamId)) });
    await requests.acknowledge(wake, (world.faultsOn && prng.chance(0.3) ? pending.map(readAhead) : pending).map(atTail), true);
  }

  #think(): Promise<void> {
    const { stage, options } = this.deps;
    return this.#sleep(stage.world.faultsOn && this.#prng.chance(options.stallChance) ? 2 * options.leaseTtlMs : options.thinkMs);
  }

  #sleep(meanMs: number): Promise<void> {
    const { world, slowdown } = this.deps.stage;
    return world.scheduler.sleep(this.#prng.around(Math.max(meanMs, slowdown > 1 ? SLOWED_PAUSE_MS : 0)), `${this.name} thinks`);
  }
}

function pendingOf({ links }: Wake): KnownLink[] {
  return links.filter(({ position, tail }) => tail > position);
}

function atTail(link: KnownLink): KnownLink {
  return { ...link, position: link.tail };
}
