/** Nodes that share a database and a bucket, with simulated time and no sockets. */

import type { RegistrationName } from "../../../src/domain/identity/registration.ts";
import { type MemoryPressure, NO_MEMORY_PRESSURE } from "../../../src/domain/memory/memory-level.ts";
import type { CpuMeter } from "../../../src/domain/saturation.ts";
import { ObjectWal } from "../../../src/engine/wal/stores/object.ts";
import type { WalStore } from "../../../src/engine/wal/wal-store.ts";
import { MemoryObjectStore } from "../../../src/io/storage/memory-object-store.ts";
import type { ObjectStore } from "../../../src/io/storage/object-store.ts";
import { unavailable } from "../../../src/lib/errors.ts";
import type { Command, Outcome } from "../../../src/metadata/commands/command.ts";
import type { StreamEntry } from "../../../src/metadata/state/entries.ts";
import { EXCLUSIVE_INCARNATION_LOCK } from "../../../src/node/backends/incarnation-lock.ts";
import { NodeCore } from "../../../src/node/core/node-core.ts";
import type { NodeCoreSettings } from "../../../src/node/core/options.ts";
import type { AppendRequest } from "../../../src/services/streams/stream-service.ts";
import { MemoryDatabase, MemorySqlStore } from "../../metadata/memory-sql-store.ts";
import { coreSettings, NO_ADDRESSES } from "../../support/core-settings.ts";
import { advanceUntil, ManualClock, settled } from "../../support/manual-clock.ts";
import { startCore } from "../../support/memory-core.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import { silentLog } from "../../support/silent-log.ts";
import { bodiesOf, record } from "../../support/test-node.ts";

const STEP_MS = 100;

export class NodeGroup {
  readonly clock = new ManualClock();
  readonly database = new MemoryDatabase(this.clock);
  readonly store: ObjectStore;
  readonly nodes: NodeCore[] = [];
  /** The database connection of each of `nodes`. */
  readonly connections: MemorySqlStore[] = [];
  /** Applies to nodes opened from now on. */
  log = silentLog;
  /** By node id. Applies to nodes opened from now on. */
  readonly memories = new Map<number, MemoryPressure>();
  /** By node id. Applies to nodes opened from now on. */
  readonly cpus = new Map<number, CpuMeter>();
  /** Whether messages from one node to another fail, as at a firewall. */
  isBlocked: (fromNodeId: number, toNodeId: number) => boolean = () => false;
  readonly #reachable = new Map<number, NodeCore>();

  constructor(store?: (clock: ManualClock) => ObjectStore) {
    this.store = store?.(this.clock) ?? new MemoryObjectStore(this.clock);
  }

  async start(nodeId: number, changes: Partial<NodeCoreSettings> = {}): Promise<NodeCore> {
    const core = await this.open(nodeId, changes);
    await startCore(this.clock, core);
    return core;
  }

  /** Starts a node that the others can send messages to. */
  async startReachable(nodeId: number, changes: Partial<NodeCoreSettings> = {}): Promise<NodeCore> {
    const core = await this.open(nodeId, changes);
    await startCore(this.clock, core, { ...NO_ADDRESSES, pico: `http://node-${nodeId}` });
    this.#reachable.set(nodeId, core);
    return core;
  }

  /** Opens a node without starting it. */
  async open(
    nodeId: number,
    changes: Partial<NodeCoreSettings> = {},
    wal: WalStore = new ObjectWal(this.store, "c"),
    store = this.store,
    incarnationLock = EXCLUSIVE_INCARNATION_LOCK,
  ): Promise<NodeCore> {
    const sql = new MemorySqlStore(this.database);
    const core = await settled(
      NodeCore.open({
        clock: this.clock,
        random: new SeededRandom(nodeId * 1000 + this.nodes.length),
        log: this.log,
        sql,
        store,
        wal,
        settings: coreSettings({ nodeId, ...changes }),
        incarnationLock,
        memoryPressure: this.memories.get(nodeId) ?? NO_MEMORY_PRESSURE,
        cpu: this.cpus.get(nodeId),
        peers: {
          send: ({ node }, message, signal) => {
            const receiver = this.isBlocked(nodeId, node.nodeId) ? undefined : this.#reachable.get(node.nodeId);
            return receiver?.peers.serve(message, signal) ?? Promise.reject(unavailable("the node is unreachable"));
          },
        },
      }),
    );
    this.nodes.push(core);
    this.connections.push(sql);
    return core;
  }

  /** Advances time until `condition` holds. */
  async until(what: string, condition: () => boolean, limitMs = 60_000): Promise<void> {
    await advanceUntil(this.clock, condition, { stepMs: STEP_MS, limitMs, what });
  }

  [Symbol.dispose](): void {
    for (const node of this.nodes) node.abandon();
  }
}

export async function create(node: NodeCore, name: string, bodies: readonly string[] = [], ttlSeconds: bigint | null = null) {
  const request = { name, contentType: "text/plain", ttlSeconds, expiresAtMs: null, isClosed: false, fork: null };
  return settled(node.streams.create({ ...request, records: bodies.map(record) }));
}

export function append(node: NodeCore, name: string, body: string, changes: Partial<AppendRequest> = {}) {
  const request = { name, close: false, producer: null, matchTail: null, streamSeq: null, mimeType: null };
  return settled(Promise.resolve().then(() => node.streams.append({ ...request, records: [record(body)], ...changes })));
}

export async function bodies(node: NodeCore, name: string): Promise<string[]> {
  const reading = Promise.resolve().then(() => node.streams.read({ name, from: "start", recordsMax: 0, bytesMax: 4_000_000 }));
  return bodiesOf(await settled(reading));
}

export function entryOf(node: NodeCore, name: string): StreamEntry {
  const entry = node.metadata.view.streamByName(name);
  if (entry === null) throw new Error(`there is no stream ${name}`);
  return entry;
}

export function nameOf({ metadata }: NodeCore): RegistrationName {
  if (metadata.registration === null) throw new Error("the node is not registered");
  return metadata.registration;
}

/** Returns the owner's node id in this node's view, or null if the stream is unowned or not known yet. */
export function ownerOf(node: NodeCore, name: string): number | null {
  const entry = node.metadata.view.streamByName(name);
  return entry === null ? null : (node.metadata.view.ownerOf(entry)?.owner.name.nodeId ?? null);
}

export function propose(node: NodeCore, command: Command): Promise<Outcome> {
  return settled(node.metadata.propose(command).outcome);
}

/** Proposes a transfer from `node`, which need not be the owner or the target. */
export async function startTransfer(node: NodeCore, name: string, toNodeId: number, forMs = 30_000): Promise<Outcome> {
  const deadlineMs = Math.ceil(node.metadata.databaseNowMs() + forMs);
  return propose(node, { type: "start_transfer", streamId: entryOf(node, name).streamId, toNodeId, deadlineMs });
}

/** The node then finds that the target of a transfer has stopped taking streams at the last moment, and only releases the stream. */
export function preventHandOvers({ liveness, streams }: NodeCore): void {
  let isReleasing = false;
  liveness.takesStreams = () => !isReleasing;
  const release = streams.release.bind(streams);
  streams.release = (...parameters) => {
    isReleasing = true;
    return release(...parameters).finally(() => {
      isReleasing = false;
    });
  };
}
