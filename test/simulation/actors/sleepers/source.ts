/** Reads, forks, reshapes and moves the source. */
import type { SleeperJob } from "../../checkers/sleeper-checker.ts";
import { Operator } from "../../clients/operator.ts";
import { SLEEPER_FORK_PREFIX, SLEEPER_SOURCE } from "../../scenario/sleeper-options.ts";
import { pickParents } from "../queues/queue-keeper.ts";
import type { SleeperStage } from "./sleeper-stage.ts";

/** Longer than the time between two passes. */
const FORK_LIFE_MS_MAX = 15_000;

export class Source {
  #forkCount = 0;

  constructor(private readonly shared: SleeperStage) {}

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

  /** Forks the source at its tail, checks after a while that the fork has no gap, and deletes it. */
  async fork(): Promise<void> {
    const { shared } = this;
    const { world, prng, checker, options } = shared;
    if (!options.hasForks || options.shape !== null) return;
    const name = `${SLEEPER_FORK_PREFIX}${this.#forkCount++}`;
    const fork = { sourceName: SLEEPER_SOURCE, offset: null, subOffset: 0 };
    const request = { name, contentType: null, ttlSeconds: null, expiresAtMs: null, isClosed: false, records: [], fork };
    const created = await shared.ask("fork", { name, sourceName: SLEEPER_SOURCE }, ({ service }) => service.create(request));
    if (created !== null && shared.streams[0]?.base !== undefined) world.trace.count("fork of a thinned source");
    await world.scheduler.sleep(prng.below(FORK_LIFE_MS_MAX), "a fork of the source lives");
    const records = await shared.read(name);
    if (created !== null && records !== null) {
      const { startOffset, nextOffset } = created.info;
      for (const record of records) checker.sawRecord(0, record);
      world.check(
        records.length === nextOffset - startOffset,
        () => `${name} has ${records.length} records from ${startOffset} to ${nextOffset}`,
      );
    }
    await this.deleteForks();
  }

  /** Returns whether there were none. */
  async deleteForks(): Promise<boolean> {
    const forks = this.shared.deps.checker.state.listStreams(SLEEPER_FORK_PREFIX, null, Number.POSITIVE_INFINITY);
    for (const { name } of forks) await this.shared.ask("delete fork", { name }, ({ service }) => service.delete(name));
    return forks.length === 0;
  }

  async reshape(): Promise<void> {
    const { options, prng, streams } = this.shared;
    if (options.shape === null || "partitions" in options.shape) return;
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
