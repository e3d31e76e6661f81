/**
 * A stand-in for a second node: a registration whose heartbeats report an applied index that lags by up to minutes. It serves
 * no streams, but garbage collection must wait for it. Occasionally it dies without notice and registers again later.
 */

import { formatRegistration, type RegistrationName } from "../../../src/domain/identity/registration.ts";
import type { Command } from "../../../src/metadata/commands/command.ts";
import { encodeBatch, encodeCommand } from "../../../src/metadata/commands/command-format.ts";
import { COMMAND_VERSION } from "../../../src/metadata/commands/features.ts";
import { nodeMarkerKey } from "../../../src/node/core/shared-store-check.ts";
import type { SimBucket } from "../backends/sim-bucket.ts";
import type { SimDatabase } from "../backends/sim-database.ts";
import type { LogChecker } from "../checkers/log-checker.ts";
import { LAGGING_PEER_ID } from "../checkers/store-checker.ts";
import { Actor, type Stage } from "../clients/stage.ts";
import { CLUSTER_ID } from "../cluster/cluster.ts";

const BEAT_MS = 1000;
/** Probability per heartbeat. */
const DEATH_CHANCE = 0.01;
/** Longer than other nodes wait before they disregard a stalled heartbeat. */
const DEAD_MS_MIN = 70_000;
const DEAD_MS_MAX = 200_000;

export class LaggingPeer extends Actor {
  #isLeaving = false;
  #name: RegistrationName | null = null;
  #epoch = 0;
  #batch = 0;
  #counter = 0;
  #lagMs = 0;
  #reportedIndex = 0;
  /** Samples of the log's last index over time. */
  #samples: { readonly atMs: number; readonly index: number }[] = [];

  constructor(
    stage: Stage,
    private readonly database: SimDatabase,
    private readonly bucket: SimBucket,
    private readonly checker: LogChecker,
  ) {
    // The name seeds this actor's randomness, so changing it changes every run.
    super(stage, "neighbour", BEAT_MS);
  }

  /** Keeps running after the other actors have finished, while the store settles. */
  override async run(): Promise<void> {
    while (!this.#isLeaving) {
      await this.sleep(this.prng.around(BEAT_MS));
      if (!this.#isLeaving) await this.act();
    }
    // End the registration here, because no other node would.
    if (this.#name === null && this.#epoch > 0) this.#begin();
    if (this.#name !== null) this.#insert([{ type: "end", victim: this.#name, lastNumber: 0, successor: null }]);
    this.#stopHeartbeats();
  }

  leave(): void {
    this.#isLeaving = true;
  }

  protected async act(): Promise<void> {
    if (this.#epoch === 0) {
      // Like a real node, write the node marker before the first registration, waiting for free space if necessary.
      if (!this.bucket.hasSpaceFor(1)) return;
      this.bucket.create(nodeMarkerKey(CLUSTER_ID, LAGGING_PEER_ID), new Uint8Array(1));
    }
    if (this.#name === null) this.#begin();
    else if (this.prng.chance(DEATH_CHANCE)) {
      this.#stopHeartbeats();
      const { world } = this.stage;
      world.trace.count("stand-in peer dies");
      const wakesMs = world.nowMs + this.prng.magnitude(DEAD_MS_MIN, DEAD_MS_MAX);
      while (!this.#isLeaving && world.nowMs < wakesMs) await this.sleep(BEAT_MS);
      return;
    }
    this.#beat();
  }

  #begin(): void {
    const predecessor = this.#epoch === 0 ? null : { nodeId: LAGGING_PEER_ID, nodeEpoch: this.#epoch };
    this.#epoch += 1;
    const node = { nodeId: LAGGING_PEER_ID, nodeEpoch: this.#epoch };
    this.#name = node;
    this.#batch = 0;
    this.#counter = 0;
    this.#lagMs = this.prng.between(1000, 200_000);
    const register: Command = {
      type: "register",
      node,
      addresses: { pico: null, durableStreams: null, admin: null },
      wal: { kind: "object", description: "none" },
      // Accepts no streams.
      slots: 0,
      failoverTimeoutMs: 5000,
      commandVersion: COMMAND_VERSION,
      replaces: predecessor?.nodeEpoch ?? null,
    };
    const end: Command[] = predecessor === null ? [] : [{ type: "end", victim: predecessor, lastNumber: 0, successor: null }];
    this.#insert([register, ...end]);
    this.#reportedIndex = this.checker.state.appliedIndex;
    this.#samples = [];
    this.stage.world.trace.count("stand-in peer registers");
  }

  #beat(): void {
    const registration = this.#name;
    if (registration === null) return;
    const { world } = this.stage;
    this.#samples.push({ atMs: world.nowMs, index: this.checker.state.appliedIndex });
    while (this.#samples[0] !== undefined && this.#samples[0].atMs <= world.nowMs - this.#lagMs) {
      this.#reportedIndex = Math.max(this.#reportedIndex, this.#samples.shift()?.index ?? 0);
    }
    this.#counter += 1;
    const beat = { registration, counter: this.#counter, appliedIndex: this.#reportedIndex, recovering: null, load: "{}" };
    this.database.heartbeat(beat);
    this.checker.laggard = { name: formatRegistration(registration), appliedIndex: this.#reportedIndex };
  }

  /** Stops sending heartbeats. */
  #stopHeartbeats(): void {
    this.#name = null;
    this.checker.laggard = null;
  }

  #insert(commands: readonly Command[]): void {
    const proposer = this.#name ?? { nodeId: LAGGING_PEER_ID, nodeEpoch: this.#epoch };
    const rowId = `${this.#epoch}${String(this.#batch).padStart(4, "0")}`.padStart(32, "7");
    const payload = encodeBatch(commands.map(encodeCommand));
    const { world } = this.stage;
    const outcome = this.database.insertBatch({ rowId, proposer, batch: this.#batch, payload, fences: [] }, world.nowMs, false);
    world.check(outcome.inserted, () => `the stand-in peer's batch ${this.#batch} was not inserted`);
    this.#batch += 1;
  }
}
