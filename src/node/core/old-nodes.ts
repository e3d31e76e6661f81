/**
 * Makes sure that no node from below the floor (`metadata/commands/floor.ts`) runs together with this one. A crashed node is still live in
 * the log, so only its heartbeats or a lock can tell it from a running one.
 *
 * 1. Before it writes anything, a starting node watches each live old node for that node's failover timeout. It refuses to start if a
 *    heartbeat arrives.
 * 2. One log row then registers this node, fences the old ones and raises the log. The database rejects the whole row if one of them has
 *    sent a heartbeat since, so a node that wakes up in time is left alone.
 * 3. An old node can still register just ahead of that row. It stops when it reads the row, and is fenced before this node serves.
 *
 * The WALs of the fenced nodes are then recovered as after any other fence.
 */

import { formatRegistration, type RegistrationName, sameRegistration } from "../../domain/identity/registration.ts";
import { isPicoError, PicoError, unavailable } from "../../lib/errors.ts";
import { FLOOR_RELEASE, isBelowFloor } from "../../metadata/commands/floor.ts";
import type { FenceMark } from "../../metadata/log/proposer.ts";
import { awaitHeartbeatStall, type PredecessorMonitorDeps, probeAddressOf } from "../../metadata/membership/predecessor-monitor.ts";
import type { RegistrationEntry } from "../../metadata/state/entries.ts";
import type { NodeContext } from "./components.ts";

export interface OldNodeWatchDeps extends Pick<NodeContext, "clock" | "log" | "stopping">, Pick<PredecessorMonitorDeps, "sql"> {
  readonly metadata: Pick<NodeContext["metadata"], "view" | "catchUp">;
}

/** It remembers which nodes were silent, so each attempt to start needs a new one. */
export class OldNodeWatch {
  readonly #fences: FenceMark[] = [];

  constructor(
    private readonly deps: OldNodeWatchDeps,
    private readonly isProvenDead: (name: RegistrationName) => Promise<boolean>,
  ) {}

  /**
   * Waits until every live old node is silent, including those that register meanwhile, and returns their fences. Changes nothing. Throws
   * `incompatible` if one is running, and otherwise as `awaitHeartbeatStall` does.
   */
  async awaitSilence(): Promise<FenceMark[]> {
    const { metadata } = this.deps;
    for (;;) {
      // Once the log has reached the floor, no further old node can register.
      if (isBelowFloor(metadata.view)) await metadata.catchUp();
      const live = [...metadata.view.unendedRegistrations()].filter((entry) => entry.state === "live" && isBelowFloor(entry));
      const unwatched = live.filter(({ name }) => this.fenceOf(name) === undefined);
      if (unwatched.length === 0) return live.flatMap(({ name }) => this.fenceOf(name) ?? []);
      this.#fences.push(...(await this.#watchAll(unwatched)));
    }
  }

  /** Returns undefined unless this watch has found the node silent or dead. */
  fenceOf(name: RegistrationName): FenceMark | undefined {
    return this.#fences.find(({ victim }) => sameRegistration(victim, name));
  }

  async #watchAll(entries: readonly RegistrationEntry[]): Promise<FenceMark[]> {
    const decided = new AbortController();
    try {
      return await Promise.all(entries.map((entry) => this.#watch(entry, AbortSignal.any([this.deps.stopping, decided.signal]))));
    } finally {
      decided.abort();
    }
  }

  async #watch(entry: RegistrationEntry, signal: AbortSignal): Promise<FenceMark> {
    const { sql, clock, log, metadata } = this.deps;
    const victim = entry.name;
    if (await this.isProvenDead(victim)) return { victim, counter: null };
    log.info(`a node from before ${FLOOR_RELEASE} may still be running; watching its heartbeats`, {
      registration: formatRegistration(victim),
      waitMs: entry.failoverTimeoutMs,
    });
    try {
      return { victim, counter: await awaitHeartbeatStall(entry, { sql, clock, log, signal }) };
    } catch (error) {
      if (!isPicoError(error, "locked")) throw error;
      throw isBelowFloor(metadata.view) ? oldNodeRunningError(entry) : oldNodeStoppingError(victim);
    }
  }
}

/** Call after registering. Fences the old nodes that have registered just ahead of the row that raised the log. */
export async function fenceLateOldNodes(deps: OldNodeWatchDeps & Pick<NodeContext, "metadata">): Promise<void> {
  // Registering has already fenced the only node whose death a lock can prove.
  for (const fence of await new OldNodeWatch(deps, async () => false).awaitSilence()) {
    const { victim } = fence;
    await deps.metadata.propose({ type: "fence", victim }, [fence]).outcome;
    if (deps.metadata.view.registration(victim)?.state === "live") throw oldNodeStoppingError(victim);
  }
}

function oldNodeRunningError({ name: { nodeId }, addresses }: RegistrationEntry): PicoError {
  const address = probeAddressOf(addresses);
  const node = address === null ? `node ${nodeId}` : `node ${nodeId} at ${address}`;
  const problem = `${node} is running a release older than ${FLOOR_RELEASE}, which cannot share a cluster with this one`;
  const remedies = `Either upgrade all nodes to ${FLOOR_RELEASE} first, one at a time, or stop all nodes and then start them with this release`;
  return new PicoError("incompatible", `${problem}. Nothing was changed. ${remedies}`, { nodeId, address, isStartup: true });
}

function oldNodeStoppingError({ nodeId }: RegistrationName): PicoError {
  return unavailable(`waiting for node ${nodeId} to stop: it is older than ${FLOOR_RELEASE}, and cannot read the command log any more`);
}
