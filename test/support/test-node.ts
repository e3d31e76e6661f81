/**
 * The engine and streams of one node, with an in-memory store, a metadata log without SQL, and no listeners. `restart` starts a
 * new incarnation on the same store and state, as after `kill -9`.
 */

import { formatRegistration, type RegistrationName } from "../../src/domain/identity/registration.ts";
import { BACKLOG_BYTES_DEFAULT, SEGMENT_BYTES_DEFAULT } from "../../src/domain/limits.ts";
import { AMPLE_BUDGETS } from "../../src/domain/memory/memory-budgets.ts";
import { type MemoryPressure, NO_MEMORY_PRESSURE } from "../../src/domain/memory/memory-level.ts";
import { Engine, type EngineSettings } from "../../src/engine/engine.ts";
import { DeleteGuard } from "../../src/engine/gc/delete-guard.ts";
import { BlockCache } from "../../src/engine/read/block-cache.ts";
import { ObjectReader } from "../../src/engine/read/object-reader.ts";
import { SelfRecovery, type SelfRecoveryDeps } from "../../src/engine/recovery/self-recovery.ts";
import { Uploader, type UploaderDeps } from "../../src/engine/upload/uploader.ts";
import { ObjectWal } from "../../src/engine/wal/stores/object.ts";
import type { WalStore } from "../../src/engine/wal/wal-store.ts";
import { DiskSpace } from "../../src/io/disk/disk-space.ts";
import { MemoryObjectStore } from "../../src/io/storage/memory-object-store.ts";
import type { ObjectStore } from "../../src/io/storage/object-store.ts";
import { type Clock, systemClock } from "../../src/lib/clock.ts";
import { systemRandom } from "../../src/lib/random.ts";
import type { Logger } from "../../src/lib/telemetry/log.ts";
import { MIB } from "../../src/lib/units.ts";
import { OPEN_GATE, type OwnershipGate } from "../../src/services/streams/ownership-gate.ts";
import type { AskForConsent } from "../../src/services/streams/service/deadlines.ts";
import { StreamIdAllocator } from "../../src/services/streams/service/id-allocator.ts";
import { Streams } from "../../src/services/streams/service/streams.ts";
import type { AppendRequest, CreateRequest, ReadPage } from "../../src/services/streams/stream-service.ts";
import { DirectMetadata } from "./direct-metadata.ts";
import { collectedLog } from "./node-logs.ts";

export interface TestNodeOptions {
  readonly isRetentionPaused?: boolean;
  readonly clock?: Clock;
  readonly store?: ObjectStore;
  readonly metadata?: DirectMetadata;
  readonly settings?: Partial<EngineSettings>;
  readonly uploader?: Pick<UploaderDeps, "budgets" | "codec">;
  readonly log?: Logger;
  readonly gate?: OwnershipGate;
  readonly memoryPressure?: MemoryPressure;
  /** @default AMPLE_BUDGETS.recoveryBatchBytes */
  readonly recoveryBatchBytes?: number;
  readonly askForConsent?: AskForConsent;
  /** Wraps the WAL store. */
  readonly wal?: (wal: WalStore) => WalStore;
}

export class TestNode {
  readonly own = new Set<string>();
  readonly blockCache = new BlockCache(MIB);
  readonly engine: Engine;
  readonly streams: Streams;
  readonly ids: StreamIdAllocator;
  readonly uploader: Uploader;
  readonly wal: WalStore;
  readonly store: ObjectStore;
  readonly metadata: DirectMetadata;
  readonly clock: Clock;
  readonly fatal: unknown[] = [];
  /** Moves the node's wall clock. */
  clockOffsetMs = 0;

  constructor(private readonly options: TestNodeOptions = {}) {
    const base = options.clock ?? systemClock;
    this.store = options.store ?? new MemoryObjectStore(base);
    this.metadata = options.metadata ?? new DirectMetadata(base);
    this.metadata.isRetentionPaused = options.isRetentionPaused ?? false;
    const clock: Clock = {
      nowMs: () => base.nowMs() + this.clockOffsetMs,
      monotonicMs: () => base.monotonicMs(),
      schedule: (delayMs, run) => base.schedule(delayMs, run),
      soon: (run) => base.soon(run),
    };
    this.clock = clock;
    const { store, metadata } = this;
    const random = systemRandom;
    const log = options.log ?? collectedLog;
    const wal = new ObjectWal(store, "c");
    this.wal = options.wal?.(wal) ?? wal;
    this.uploader = new Uploader({ clusterId: "c", clock, random, log, metadata, store, ...options.uploader });
    this.engine = new Engine({
      space: new DiskSpace({ disks: [], clock, log }),
      clock,
      random,
      log,
      metadata,
      wal: this.wal,
      readers: new ObjectReader(store, this.blockCache, "c", clock),
      uploader: this.uploader,
      deleteGuard: new DeleteGuard({ store, clusterId: "c", clusterIdentity: "0".repeat(32), metadata, log }),
      isCleaner: () => true,
      settings: {
        clusterId: "c",
        backlogBytesMax: BACKLOG_BYTES_DEFAULT,
        segmentBytes: SEGMENT_BYTES_DEFAULT,
        lingerMs: 0,
        uploadBytes: 100 * MIB,
        uploadSegments: 0,
        uploadIntervalMs: 0,
        logCacheBytes: 0,
        ...options.settings,
      },
      onFatal: (error) => this.fatal.push(error),
    });
    this.ids = new StreamIdAllocator(metadata);
    const isOwn = (name: RegistrationName) => this.own.has(formatRegistration(name));
    this.streams = new Streams({
      clock,
      log,
      metadata,
      engine: this.engine,
      ids: this.ids,
      isOwn,
      gate: options.gate ?? OPEN_GATE,
      budgets: options.settings?.budgets,
      memoryPressure: options.memoryPressure ?? NO_MEMORY_PRESSURE,
      askForConsent: options.askForConsent,
    });
  }

  /** Registers the node, recovers the WALs of previous incarnations, and starts serving. */
  async start(nodeEpoch: number): Promise<this> {
    const self = { nodeId: 1, nodeEpoch };
    this.ids.add(this.metadata.register(self));
    this.own.add(formatRegistration(self));
    for (const { name, state } of [...this.metadata.view.registrations()]) if (state === "fenced") await this.recovery(name).run(self);
    await this.engine.start(self);
    this.streams.start();
    return this;
  }

  recovery(victim: RegistrationName, signal = new AbortController().signal, report: SelfRecoveryDeps["report"] = () => {}): SelfRecovery {
    const { clock, metadata, wal, uploader } = this;
    const { cache, trimmer } = this.engine;
    const stores = { metadata, wal, cache, uploader, trimmer, reportedNumber: async () => 0 };
    const { settings, recoveryBatchBytes: batchBytes = AMPLE_BUDGETS.recoveryBatchBytes } = this.options;
    const limits = { backlogBytesMax: settings?.backlogBytesMax ?? BACKLOG_BYTES_DEFAULT, batchBytes };
    return new SelfRecovery({ clock, random: systemRandom, log: collectedLog, ...stores, ...limits, signal, report }, victim);
  }

  /** Kills the node and starts a new incarnation on the same store and state. */
  async restart(changes: TestNodeOptions = {}): Promise<TestNode> {
    this.kill();
    return this.successor(changes).start((this.metadata.registration?.nodeEpoch ?? 0) + 1);
  }

  kill(): void {
    this.engine.abandon();
    this.streams.stop();
  }

  /** Creates the next incarnation without starting it. */
  successor(changes: TestNodeOptions = {}): TestNode {
    return new TestNode({ ...this.options, store: this.store, metadata: this.metadata, ...changes });
  }

  create(name: string, changes: Partial<CreateRequest> = {}) {
    const request = { name, contentType: "text/plain", ttlSeconds: null, expiresAtMs: null, isClosed: false, records: [], fork: null };
    return this.streams.create({ ...request, ...changes });
  }

  append(name: string, body: string, changes: Partial<AppendRequest> = {}) {
    const request = { name, close: false, producer: null, matchTail: null, streamSeq: null, mimeType: null };
    return this.streams.append({ ...request, records: [record(body)], ...changes });
  }

  async timestamps(name: string): Promise<number[]> {
    const page = await this.streams.read({ name, from: "start", recordsMax: 0, bytesMax: MIB });
    return page.slices.flatMap(({ batch, from, to }) => [...batch.records(from)].slice(0, to - from).map(({ timestampMs }) => timestampMs));
  }

  async bodies(name: string, from: number | "start" = "start"): Promise<string[]> {
    const bodies: string[] = [];
    let page: ReadPage;
    let at: number | "start" = from;
    do {
      page = await this.streams.read({ name, from: at, recordsMax: 0, bytesMax: 64 * 1024 });
      bodies.push(...bodiesOf(page));
      at = page.next;
    } while (!page.isUpToDate);
    return bodies;
  }
}

export function bodiesOf(page: Pick<ReadPage, "slices">): string[] {
  const bodies: string[] = [];
  for (const { batch, from, to } of page.slices) {
    for (let offset = from; offset < to; offset++) bodies.push(new TextDecoder().decode(batch.record(offset).body ?? undefined));
  }
  return bodies;
}

export function record(body: string) {
  return { key: null, headers: [], body: new TextEncoder().encode(body) };
}
