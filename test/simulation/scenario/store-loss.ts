/**
 * Checks liveness when the store is lost and nothing else is wrong. First all nodes lose it, and get it back one by one: none may
 * step down. Then only the owner of a stream loses it. If a peer can take over its WAL, the stream must accept an append again in
 * time. Otherwise the owner must keep it.
 */
import { sameRegistration } from "../../../src/domain/identity/registration.ts";
import type { LogChecker } from "../checkers/log-checker.ts";
import type { Stage } from "../clients/stage.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/sim-node.ts";
import { type SimulationOptions, walKindOf } from "./options.ts";

const RESUME_MS_MAX = 20_000;
/** The nodes get the store back at most this far apart. */
const RETURN_SPREAD_MS = 4000;
/** Until calls that were lost in an outage have timed out and been retried. */
const SETTLE_MS = 15_000;
const APPEND_TIMEOUT_MS = 1000;
const APPEND_PAUSE_MS = 250;

export interface StoreLossDeps {
  readonly stage: Stage;
  readonly cluster: Cluster;
  readonly checker: LogChecker;
  readonly options: SimulationOptions;
}

export class StoreLoss {
  readonly #deps: StoreLossDeps;

  constructor(deps: StoreLossDeps) {
    this.#deps = deps;
  }

  /** Call once the faults have ended and all nodes are up. */
  async run(): Promise<void> {
    const { world, plans } = this.#deps.stage;
    await this.#sleep(SETTLE_MS);
    for (const { name, ttlSeconds } of plans) {
      if (ttlSeconds !== null || !(await this.#append(name))) continue;
      if (world.prng.branch("shared store loss").chance(0.5)) await this.#cutAll(name);
      return this.#cutOwner(name);
    }
  }

  async #cutAll(name: string): Promise<void> {
    const { stage, cluster } = this.#deps;
    const prng = stage.world.prng.branch("return of the store");
    const processes = cluster.nodes.map(({ process }) => process);
    for (const { nodeId } of cluster.nodes) cluster.store.cutHosts.add(nodeId);
    await this.#appendFor(name, prng.between(1000, RESUME_MS_MAX));
    await Promise.all(
      cluster.nodes.map(async ({ nodeId }) => {
        await this.#sleep(prng.below(RETURN_SPREAD_MS));
        cluster.store.cutHosts.delete(nodeId);
      }),
    );
    await this.#appendFor(name, SETTLE_MS);
    const stopped = cluster.nodes.find(({ process, isUp }, at) => process !== processes[at] || !isUp);
    stage.world.check(stopped === undefined, () => `node ${stopped?.nodeId} stopped although all nodes had lost the store`);
    stage.world.trace.count("all nodes lose the store and stay");
  }

  async #cutOwner(name: string): Promise<void> {
    const { stage, cluster, checker, options } = this.#deps;
    const { world } = stage;
    const ownerOf = () => {
      const entry = checker.state.streamByName(name);
      return entry === null ? null : (checker.state.ownerOf(entry)?.owner.name ?? null);
    };
    const owner = ownerOf();
    if (owner === null) return;
    const hasSharedWal = ({ nodeId }: Pick<SimNode, "nodeId">) => walKindOf(options, nodeId) === "object";
    const hasSuccessor = hasSharedWal(owner) && cluster.nodes.filter(hasSharedWal).length > 1;
    const endMs = world.nowMs + RESUME_MS_MAX;
    cluster.store.cutHosts.add(owner.nodeId);
    if (hasSuccessor) {
      let isResumed = false;
      while (!isResumed && world.nowMs < endMs) isResumed = await this.#append(name);
      world.check(isResumed, () => `${name} accepted no append for ${RESUME_MS_MAX} ms after node ${owner.nodeId} alone lost the store`);
      if (!sameRegistration(owner, ownerOf())) world.trace.count("appends resume after a step-down");
    } else {
      await this.#appendFor(name, RESUME_MS_MAX);
      world.check(checker.state.registration(owner)?.state === "live", () => `node ${owner.nodeId} abandoned a WAL that no peer can read`);
      world.trace.count("node without a successor stays");
    }
    cluster.store.cutHosts.delete(owner.nodeId);
  }

  async #appendFor(name: string, durationMs: number): Promise<void> {
    const { world } = this.#deps.stage;
    const endMs = world.nowMs + durationMs;
    while (world.nowMs < endMs) await this.#append(name);
  }

  /** Returns whether the append was acknowledged. */
  async #append(name: string): Promise<boolean> {
    const { model, requests } = this.#deps.stage;
    await this.#sleep(APPEND_PAUSE_MS);
    const batch = model.plan({ name, count: 1, paddingBytes: 0, closes: false, producer: null, isCreate: false });
    return (await requests.append(batch, { timeoutMs: APPEND_TIMEOUT_MS })).kind === "value";
  }

  #sleep(ms: number): Promise<void> {
    return this.#deps.stage.world.scheduler.sleep(ms, "the store loss continues");
  }
}
