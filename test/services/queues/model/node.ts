/** One node in memory, without sockets, on a clock that only the test advances. It can crash at any write of its WAL. */
import { createPicoListener } from "../../../../src/api/http/pico/listener.ts";
import { SqsStats } from "../../../../src/api/sqs/server/stats.ts";
import { REQUEST_BYTES_DEFAULT } from "../../../../src/domain/limits.ts";
import { ObjectWal } from "../../../../src/engine/wal/stores/object.ts";
import { MemoryObjectStore } from "../../../../src/io/storage/memory-object-store.ts";
import { PicoError, unavailable } from "../../../../src/lib/errors.ts";
import { StallWatch } from "../../../../src/lib/stall-watch.ts";
import { MIB } from "../../../../src/lib/units.ts";
import { EXCLUSIVE_INCARNATION_LOCK } from "../../../../src/node/backends/incarnation-lock.ts";
import { NodeCore } from "../../../../src/node/core/node-core.ts";
import type { NodeCoreSettings } from "../../../../src/node/core/options.ts";
import { buildSqsListener } from "../../../../src/node/sqs.ts";
import { MemoryDatabase, MemorySqlStore } from "../../../metadata/memory-sql-store.ts";
import { WalStoreWrapper } from "../../../simulation/variants/wal-store-wrapper.ts";
import { coreSettings, NO_ADDRESSES } from "../../../support/core-settings.ts";
import { ManualClock, quiet } from "../../../support/manual-clock.ts";
import { ManualMemory } from "../../../support/manual-memory.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";
import { silentLog } from "../../../support/silent-log.ts";
import { testContext } from "../../../support/test-listener.ts";
import { StoredJobStreams } from "./outputs/stored-job-streams.ts";

/** No request of the model waits on purpose, so one that takes this long is stuck. */
const REQUEST_MS_MAX = 60_000;
const START_MS = 100;
/** All coordinators fit at any level, so only a test unloads them. */
const MEMORY_BYTES = 65_536 * MIB;
/** The pauses after the attempts to unload. A queue may first have to store its changes, or wait until its finished jobs are appended. */
const UNLOAD_PAUSES_MS = [0, 0, 250, 0];

/** Thrown by a request that a crash has left without a response. */
export class Crashed extends Error {}

/** Knows whether any work is waiting for the event loop. */
class WatchedClock extends ManualClock {
  pending = 0;

  override soon(run) {
    this.pending += 1;
    setImmediate(() => {
      this.pending -= 1;
      run();
    });
  }
}

class CrashingWal extends WalStoreWrapper {
  constructor(
    inner,
    private readonly onEdge: () => boolean,
  ) {
    super(inner);
  }

  override async create(registration, number, bytes) {
    if (this.onEdge()) return new Promise(() => {});
    const result = await this.inner.create(registration, number, bytes);
    return this.onEdge() ? new Promise(() => {}) : result;
  }
}

/** What the nodes of a cluster share. */
export class Site {
  readonly clock = new WatchedClock();
  readonly store = new MemoryObjectStore(this.clock);
  database = new MemoryDatabase(this.clock);
  /** The transport between the nodes, if there are several. */
  peers = undefined;
  startCount = 0;
}

export class ModelNode {
  /** The node crashes at this many more edges of WAL writes. Each write has two: before it is stored, and after. */
  crashesIn = Number.POSITIVE_INFINITY;
  isDown = true;
  /** From the next start on, the node takes a long `jump` for a freeze, as a real node would. Otherwise that is just time that passes. */
  noticesStalls = false;
  /** From now on until the next start, no write of the WAL is stored or gets a response. */
  isWalStalled = false;
  /** The queues' appends to this `stream` fail, also after a restart. With `isStored`, they do so after the records are stored. */
  failingAppends = null;
  /** From the next start on, the node relays this outbox. */
  outbox = undefined;
  readonly #memory = new ManualMemory(MEMORY_BYTES);
  readonly #jobStreams = new StoredJobStreams();
  #edges = 0;
  #core;
  #listeners;
  #stopping;
  #failure = null;

  constructor(
    private readonly settings: Partial<NodeCoreSettings> = {},
    private readonly site = new Site(),
  ) {}

  get clock() {
    return this.site.clock;
  }

  get core() {
    return this.#core;
  }

  get startCount() {
    return this.site.startCount;
  }

  /** `additions` are settings for this start only. */
  async start(additions: Partial<NodeCoreSettings> = {}) {
    const { clock, site } = this;
    this.crashesIn = Number.POSITIVE_INFINITY;
    this.isDown = false;
    this.isWalStalled = false;
    site.startCount += 1;
    clock.stall(START_MS);
    this.#stopping = new AbortController();
    const random = new SeededRandom(site.startCount);
    const core = await NodeCore.open({
      clock,
      random,
      log: silentLog,
      sql: new MemorySqlStore(site.database),
      store: site.store,
      wal: new CrashingWal(new ObjectWal(site.store, "c"), () => this.#passEdge()),
      settings: coreSettings({ ...this.settings, ...additions }),
      incarnationLock: EXCLUSIVE_INCARNATION_LOCK,
      peers: site.peers,
      outbox: this.outbox,
      memoryPressure: this.#memory,
      stalls: this.noticesStalls ? new StallWatch(clock, this.#stopping.signal) : undefined,
    });
    this.#core = core;
    this.#interceptAppends(core.cluster);
    const fail = (error) => {
      this.#failure ??= error;
    };
    void core.failed.then(fail);
    const { topics, payloads, queues, groups, files, router, holds, committed } = core;
    const base = testContext(core.streams, this.#stopping.signal, { clock, router, committed });
    const context = { ...base, random, topics, payloads, queues, groups, files, holds, onInvariantBroken: fail };
    this.#listeners = { pico: createPicoListener(context), sqs: buildSqsListener(core, context, REQUEST_BYTES_DEFAULT, new SqsStats()) };
    const pico = site.peers === undefined ? null : `http://node-${this.settings.nodeId}`;
    await this.finish(core.start({ ...NO_ADDRESSES, pico }));
  }

  #interceptAppends(cluster) {
    const append = cluster.append.bind(cluster);
    cluster.append = async (name, ...rest) => {
      if (name !== this.failingAppends?.stream) return append(name, ...rest);
      if (!this.failingAppends.isStored) throw unavailable("the owner is not responding");
      await append(name, ...rest);
      throw new PicoError("unknown_outcome", "the response was lost");
    };
  }

  /** Changes whenever a stream may have. */
  get version() {
    return `${this.#edges} ${this.commandCount}`;
  }

  get commandCount() {
    return this.#core.metadata.view.appliedIndex;
  }

  /** The names under which the steps of jobs are stored, in any place. No route lists them. */
  async storedSteps() {
    const streams = this.#core.metadata.view.listStreams("steps ", null, Number.POSITIVE_INFINITY);
    const shared = (await this.finish(this.#jobStreams.read(this.#core))).filter(({ name }) => name.startsWith("steps "));
    return [...new Set([...streams, ...shared].map(({ name }) => name))];
  }

  /** Counts the stored steps under this name. Like `storedSteps`, it does not load or use any queue. */
  async countSteps(name) {
    const { metadata, cluster } = this.#core;
    const stored = (await this.finish(this.#jobStreams.read(this.#core))).find((each) => each.name === name);
    if (stored !== undefined) return stored.texts.length;
    const entry = metadata.view.streamByName(name);
    return entry === null ? 0 : (await this.finish(cluster.tails([entry.streamId]))).get(entry.streamId);
  }

  stepStreamOf(queue, ref) {
    const { streamId } = this.#core.metadata.view.streamByName(`queue ${queue}`);
    return `steps ${streamId.toString(36)}${ref.slice(ref.indexOf("-"))}`;
  }

  /** The level also holds after a restart. */
  setMemoryLevel(level) {
    this.#memory.measure(level);
  }

  /** Unloads the queues and groups that allow it, and returns how many those were. */
  async unload() {
    await this.settle();
    const loaded = this.#core.coordinators.all();
    const remaining = () => loaded.filter(({ ended, unloadOrder }) => !ended.aborted && unloadOrder !== "never");
    for (const pauseMs of UNLOAD_PAUSES_MS) {
      for (const coordinator of remaining()) coordinator.tryUnload();
      if (remaining().length === 0) break;
      await this.jump(pauseMs);
    }
    await this.settle();
    return loaded.filter(({ ended }) => ended.aborted).length;
  }

  async upload() {
    await this.finish(this.#core.engine.uploadNow());
  }

  async stop() {
    this.#stopping.abort();
    await this.finish(this.#core.stop());
    this.isDown = true;
  }

  crash() {
    this.isDown = true;
    this.#stopping.abort();
    this.#core.abandon();
  }

  /** Returns the status, the headers, and the body if it is JSON. A body that is not a string is sent as JSON. */
  async request(method, path, body = undefined, headers = {}, listener = "pico") {
    if (this.isDown) throw new Crashed();
    // A full node refuses to create things, which the model does not know.
    const needsRoom = this.#memory.level === "full" && (method === "PUT" || path.startsWith("/_groups/"));
    if (needsRoom) this.setMemoryLevel("short");
    try {
      return await this.finish(this.begin(method, path, body, headers, listener));
    } finally {
      if (needsRoom) this.setMemoryLevel("full");
    }
  }

  /** Like `request`, but lets no time pass, so that other requests can run meanwhile. */
  async begin(method, path, body = undefined, headers = {}, listener = "pico") {
    const text = body === undefined || typeof body === "string" ? body : JSON.stringify(body);
    const length = text === undefined ? {} : { "content-length": String(Buffer.byteLength(text)) };
    const request = new Request(`http://127.0.0.1${path}`, { method, body: text, headers: { host: "127.0.0.1", ...length, ...headers } });
    const response = await this.#listeners[listener].serve(request);
    const content = await response.text();
    return { status: response.status, headers: response.headers, body: /^[[{]/.test(content) ? JSON.parse(content) : content };
  }

  /** Takes the place of `fetch` in a client. */
  async fetch(url, { method, body, headers }) {
    const request = new Request(url, { method, body, headers });
    request.headers.set("host", "127.0.0.1");
    if (body !== undefined) request.headers.set("content-length", String(body.length));
    return await this.#listeners.pico.serve(request);
  }

  /** Lets the node finish all that does not wait for time. */
  async settle() {
    do await quiet();
    while (this.clock.pending > 0);
    if (this.#failure !== null) throw new Error(`the node has failed: ${this.#failure.stack}`);
  }

  /** Lets time pass at once, and then runs the timers that are overdue. */
  async jump(durationMs) {
    this.clock.stall(durationMs);
    await this.clock.advance(0);
    await this.settle();
  }

  /** Like `jump`, but throws as a request does if the node crashes. */
  async pass(durationMs) {
    await this.jump(durationMs);
    if (this.isDown) throw new Crashed();
  }

  #passEdge() {
    this.#edges += 1;
    this.crashesIn -= 1;
    if (this.crashesIn === 0) this.crash();
    return this.crashesIn === 0 || this.isWalStalled;
  }

  /** Advances the clock only while the work waits for a timer. */
  async finish(work) {
    let isOver = false;
    const over = work.finally(() => {
      isOver = true;
    });
    over.catch(() => {});
    const startMs = this.clock.monotonicMs();
    for (;;) {
      await this.settle();
      if (this.isDown) throw new Crashed();
      if (isOver) return over;
      if (this.clock.monotonicMs() - startMs > REQUEST_MS_MAX) throw new Error("the request got no response");
      await this.jump(50);
    }
  }
}
