/** Reads, forks, reshapes and moves the source. */
import type { SleeperJob } from "../../checkers/sleeper-checker.ts";
import { Operator } from "../../clients/operator.ts";
import { SLEEPER_FORK_PREFIX, SLEEPER_SOURCE } from "../../scenario/sleeper-options.ts";
import { pickParents } from "../queues/queue-keeper.ts";
import type { SleeperStage } from "./sleeper-stage.ts";

export class Source {
  #forkCount = 0;
  /** By name, the number of offsets that a fork had when it was created. */
  readonly #forkSizes = new Map<string, number>();

  constructor(private readonly shared: SleeperStage) {}

  get canFork(): boolean {
    const { hasForks, shape } = this.shared.options;
    return hasForks && shape === null;
  }

  get canReshape(): boolean {
    const { shape } = this.shared.options;
    return shape !== null && !("partitions" in shape);
  }

  /** Checks that the source has every record that is needed. Returns the jobs in each stream, or null if a request has failed. */
  async audit(): Promise<SleeperJob[][] | null> {
    const { checker, streams } = this.shared;
    const { stored } = checker;
    const found: SleeperJob[][] = [];
    for (const { name, segment } of streams) {
      const records = await this.shared.read(name);
      if (records === null) return null;
      found.push(records.map((record) => checker.sawRecord(segment?.segmentId ?? 0, record)));
    }
    checker.checkSource(stored, new Set(found.flat()));
    return found;
  }

  /** Forks the source at its tail. */
  async fork(): Promise<void> {
    const { shared } = this;
    const name = `${SLEEPER_FORK_PREFIX}${this.#forkCount++}`;
    const fork = { sourceName: SLEEPER_SOURCE, offset: null, subOffset: 0 };
    const request = { name, contentType: null, ttlSeconds: null, expiresAtMs: null, isClosed: false, records: [], fork };
    const created = await shared.ask("fork", { name, sourceName: SLEEPER_SOURCE }, ({ service }) => service.create(request));
    if (created === null) return;
    this.#forkSizes.set(name, created.info.nextOffset - created.info.startOffset);
    if (shared.streams[0]?.base !== undefined) shared.world.trace.count("fork of a thinned source");
  }

  /** Checks that no fork has a gap, and deletes them. Returns whether there were none. */
  async deleteForks(): Promise<boolean> {
    const { deps, checker, world } = this.shared;
    const forks = deps.checker.state.listStreams(SLEEPER_FORK_PREFIX, null, Number.POSITIVE_INFINITY);
    for (const { name } of forks) {
      const records = await this.shared.read(name);
      if (records === null) continue;
      for (const record of records) checker.sawRecord(0, record);
      const size = this.#forkSizes.get(name) ?? records.length;
      world.check(records.length === size, () => `${name} has ${records.length} of its ${size} records`);
      await this.shared.ask("delete fork", { name }, ({ service }) => service.delete(name));
    }
    return forks.length === 0;
  }

  async reshape(): Promise<void> {
    const { prng, streams } = this.shared;
    const segmentIds = pickParents(prng, streams);
    await this.shared.ask("reshape", { detail: segmentIds.join() }, ({ topics }) => topics.reshape(SLEEPER_SOURCE, segmentIds));
  }

  /** Moves a stream of the source, or the hidden stream of one of its consumers. */
  async move(name: string): Promise<void> {
    const { deps, prng, world } = this.shared;
    const { nodes } = deps.cluster;
    if (nodes.length === 1) return;
    const toNodeId = prng.between(1, nodes.length);
    deps.checker.cluster.noteTransferRequest(name, toNodeId);
    await new Operator(world, nodes).request(`move ${name} to node ${toNodeId}`, (admin) => admin.transfer(name, toNodeId));
  }
}
