/**
 * The composition root: turns one settings object into a running node, and owns the order of its start
 * and of its stop.
 *
 * Start: admin listener (health answers from here on), locks and stores, metadata, stream listeners,
 * registration and recovery. Stop: not ready, drain, live reads end and listeners stop accepting,
 * everything is uploaded and the registration ended, admin listener; bounded by the stop time-out, and
 * then as after a crash. A node of a cluster answers `503` until its end is known to the others, and only then
 * stops accepting.
 */

import { PicoMount } from "../admin/http/pico-mount.ts";
import { createAdminListener } from "../admin/listener.ts";
import { NodeWatch } from "../admin/metrics/collector.ts";
import { ProblemLog } from "../admin/metrics/recent-errors.ts";
import { createAdminSource } from "../admin/service/node-admin-service.ts";
import { awaitDatabase } from "../backends/await-database.ts";
import { type NodeParts, openParts } from "../backends/open.ts";
import { adminUrlsOf, findUnreachable, type ListenAddress, type Settings, type StreamListenerSettings } from "../config/settings.ts";
import { assertLimitsAgree } from "../core/limit-checks.ts";
import { END_NOTICE_MS } from "../core/limits.ts";
import { NodeCore } from "../core/node-core.ts";
import type { NodeCoreSettings } from "../core/options.ts";
import { sleep, systemClock } from "../lib/clock.ts";
import { PicoError } from "../lib/errors.ts";
import { systemRandom } from "../lib/random.ts";
import type { Logger } from "../lib/telemetry/log.ts";
import type { Addresses } from "../metadata/commands/command.ts";
import { WorkQueue } from "../protocol/codec/work-queue.ts";
import { createDurableStreamsListener } from "../protocol/durable-streams/listener.ts";
import { ForwardMarks } from "../protocol/http/forward-headers.ts";
import type { HttpListener } from "../protocol/http/listener.ts";
import { makeOriginPolicy } from "../protocol/http/origin-policy.ts";
import { RequestBodies } from "../protocol/http/request-body.ts";
import { createPicoListener } from "../protocol/pico/listener.ts";
import type { ProtocolContext } from "../protocol/pipeline/context.ts";
import { RequestForwarder } from "../protocol/proxy/forwarder.ts";
import { findShippedFiles } from "../storage/file/embedded-assets.ts";
import { CountedStreams } from "../streams/service/metered-streams.ts";
import { ClusterSecret } from "./cluster-secret.ts";

const UPLOAD_SEGMENTS_DEFAULT = 1000;

export interface RunningNode {
  /** `host:port` as bound (IPv6 in brackets); null where there is no such listener. */
  readonly addresses: { readonly pico: string | null; readonly durableStreams: string | null; readonly admin: string | null };
  /** Stops gracefully, within `stopTimeoutSeconds`; `reason` is for the log. */
  stop(reason: string): Promise<void>;
  /** Resolves when the node has stopped by itself, with what made it stop. */
  readonly stopped: Promise<{ readonly error: unknown }>;
}

/**
 * Resolves when the node serves, which may take as long as its disk is full or its database away. When
 * `stopping` aborts before it is ready, the start is cut short as by a crash, and rejects.
 */
export type StartNode = (settings: Settings, log: Logger, stopping: AbortSignal) => Promise<RunningNode>;

export const startNode: StartNode = async (settings, log, stopping) => {
  assertLimitsAgree();
  const node = new Node(settings, log);
  const cut = () => void node.cutStart();
  stopping.addEventListener("abort", cut);
  try {
    await node.start();
  } catch (error) {
    await node.cut();
    throw error;
  } finally {
    stopping.removeEventListener("abort", cut);
  }
  return node;
};

class Node implements RunningNode {
  readonly stopped: Promise<{ readonly error: unknown }>;
  readonly #settings: Settings;
  readonly #log: Logger;
  readonly #watch: NodeWatch;
  readonly #work = new WorkQueue(systemClock);
  readonly #stopping = new AbortController();
  readonly #resolveStopped: (end: { readonly error: unknown }) => void;
  #bound: { pico: string | null; durableStreams: string | null; admin: string | null } = { pico: null, durableStreams: null, admin: null };
  #admin: HttpListener | null = null;
  /** The admin listener's streams; null without that listener. */
  #picoMount: PicoMount | null = null;
  readonly #listeners: HttpListener[] = [];
  #parts: NodeParts | null = null;
  #core: NodeCore | null = null;
  #isServing = false;
  #isStopping = false;

  constructor(settings: Settings, log: Logger) {
    this.#settings = settings;
    const problems = new ProblemLog(log, systemClock);
    this.#log = problems;
    this.#watch = new NodeWatch({
      clock: systemClock,
      log: problems,
      core: () => this.#core,
      storeFigures: () => this.#parts?.storeFigures ?? null,
      isReady: () => this.#isServing && this.#core?.isReady === true,
    });
    const { promise, resolve } = Promise.withResolvers<{ readonly error: unknown }>();
    this.stopped = promise;
    this.#resolveStopped = resolve;
  }

  get addresses(): RunningNode["addresses"] {
    return {
      pico: withoutScheme(this.#bound.pico),
      durableStreams: withoutScheme(this.#bound.durableStreams),
      admin: withoutScheme(this.#bound.admin),
    };
  }

  async start(): Promise<void> {
    const settings = this.#settings;
    const unreachable = findUnreachable(settings);
    if (unreachable !== null) this.#log.warn(unreachable);
    this.#startAdmin();
    this.#parts = await openParts(settings, this.#log, this.#stopping.signal);
    this.#assertNotStopping();
    const { sql, store, wal, lifeLock } = this.#parts;
    const world = { clock: systemClock, random: systemRandom, log: this.#log };
    const seams = { ...world, stopping: this.#stopping.signal };
    const components = { ...world, sql, store, wal, settings: coreSettings(settings), lifeLock };
    const core = await awaitDatabase("--meta-url", () => NodeCore.open(components), seams);
    this.#core = core;
    this.#assertNotStopping();
    void core.failed.then((error) => this.#endByItself(error));
    const secret = new ClusterSecret({ sql, ...seams });
    await secret.load();
    this.#assertNotStopping();
    const addresses = this.#startListeners(core, secret);
    this.#isServing = true;
    await core.start(addresses);
    this.#log.info("the node serves", {
      nodeId: settings.nodeId,
      nodeEpoch: core.metadata.registration?.nodeEpoch,
      streams: core.metadata.view.streamCount,
    });
  }

  #assertNotStopping(): void {
    if (this.#isStopping) throw new PicoError("unavailable", "the node is stopping", { retryAfterSeconds: 1 });
  }

  #startAdmin(): void {
    const { admin, adminOrigins } = this.#settings;
    if (admin === null) return;
    this.#watch.start();
    const source = createAdminSource({
      settings: this.#settings,
      clock: systemClock,
      core: () => this.#core,
      isServing: () => this.#isServing,
      watch: this.#watch,
      work: this.#work,
      advertisedAddress: () => this.#advertised("pico") ?? this.#advertised("durableStreams") ?? "",
      durableStreamsUrl: () => this.#advertised("durableStreams"),
    });
    const { allowedOrigins, allowedHosts } = adminOrigins;
    const advertisedUrls = adminUrlsOf(this.#settings);
    const policy = makeOriginPolicy({ originFlag: "--admin-cors-origin", corsOrigins: allowedOrigins, allowedHosts, advertisedUrls });
    const pico = new PicoMount({ policy, log: this.#log, clock: systemClock, observer: this.#watch.traffic.pico });
    this.#picoMount = pico;
    this.#admin = createAdminListener({ source, policy, log: this.#log, clock: systemClock, files: findShippedFiles(), pico });
    this.#bound.admin = this.#admin.listen(bindOptions(admin.listen)).address;
  }

  /** Binds the stream listeners; until the node has started they answer `unavailable`. */
  #startListeners(core: NodeCore, secret: ClusterSecret): Addresses {
    const { pico, durableStreams, streamOrigins, longPollSeconds, sseSeconds, pageBytesDefault, requestBytesMax } = this.#settings;
    const bound = this.#bound;
    const bodies = new RequestBodies(requestBytesMax);
    const forwardMarks = new ForwardMarks(() => secret.value);
    const forwarder = this.#createForwarder(core, bodies, forwardMarks);
    const context: ProtocolContext = {
      service: new CountedStreams(core.streams, systemClock, this.#watch.streams),
      committed: core.committed,
      router: core.router,
      gate: core.gate,
      clock: systemClock,
      random: systemRandom,
      log: this.#log,
      settings: {
        longPollSeconds,
        sseSeconds,
        pageBytes: pageBytesDefault,
        catchUpBytes: this.#settings.catchUpBytes,
        corsOrigins: streamOrigins.allowedOrigins,
        allowedHosts: streamOrigins.allowedHosts,
        advertisedUrls: { pico: pico?.advertisedUrl ?? null, durableStreams: durableStreams?.advertisedUrl ?? null, admin: bound.admin },
      },
      bodies,
      work: this.#work,
      forwardMarks,
      forwarder: this.#settings.routing === "proxy" ? forwarder : null,
      onInvariantBroken: (error) => core.fail(error),
      observers: this.#watch.traffic,
      stopping: this.#stopping.signal,
    };
    // Its pages may ask nobody else: a redirect would lead them nowhere.
    this.#picoMount?.open({ ...context, forwarder });
    const bind = (settings: StreamListenerSettings | null, listener: () => HttpListener): string | null => {
      if (settings === null) return null;
      const created = listener();
      const { address } = created.listen(bindOptions(settings.listen));
      this.#listeners.push(created);
      return address;
    };
    bound.pico = bind(pico, () => createPicoListener(context));
    bound.durableStreams = bind(durableStreams, () => createDurableStreamsListener(context));
    return { pico: this.#advertised("pico"), durableStreams: this.#advertised("durableStreams"), admin: bound.admin };
  }

  #createForwarder({ router }: NodeCore, bodies: RequestBodies, marks: ForwardMarks): RequestForwarder {
    const { longPollSeconds } = this.#settings;
    const stopping = this.#stopping.signal;
    return new RequestForwarder({ marks, router, bodies, clock: systemClock, log: this.#log, longPollSeconds, stopping });
  }

  #advertised(kind: "pico" | "durableStreams"): string | null {
    return this.#settings[kind]?.advertisedUrl ?? this.#bound[kind];
  }

  async stop(reason: string): Promise<void> {
    if (this.#isStopping) return;
    this.#isStopping = true;
    const { shutdownDrainSeconds, stopTimeoutSeconds } = this.#settings;
    this.#log.info("the node stops", { reason });
    this.#isServing = false;
    await sleep(systemClock, shutdownDrainSeconds * 1000);
    const timeUp = new AbortController();
    const late = sleep(systemClock, stopTimeoutSeconds * 1000, timeUp.signal).then(() => "late" as const);
    let end: "late" | "stopped";
    try {
      end = await Promise.race([this.#stopGracefully(stopTimeoutSeconds * 1000).then(() => "stopped" as const), late]);
    } finally {
      timeUp.abort();
      // Also behind a stop that failed: nothing may go on, and the locks are let go of.
      await this.cut();
    }
    if (end === "late") {
      throw new PicoError(
        "unavailable",
        `the graceful stop took longer than ${stopTimeoutSeconds} s and was ended as by a crash; the next start recovers`,
      );
    }
  }

  async #stopGracefully(timeoutMs: number): Promise<void> {
    this.#stopping.abort();
    // The admin listener tells of the stop to its end; only what it asked of the streams is waited for.
    this.#picoMount?.close();
    const deadlineMs = timeoutMs / 2;
    const stopListeners = () =>
      Promise.all([...this.#listeners.map((listener) => listener.stop(deadlineMs)), this.#admin?.whenIdle(deadlineMs)]);
    const core = this.#core;
    if (core?.hasPeers !== true) {
      await stopListeners();
      await core?.stop();
      return;
    }
    // Other nodes send clients here until they have read of the end. A connection that is refused tells these nothing; a
    // 503 tells them to come back, and then another node serves the stream.
    await core.stop();
    await sleep(systemClock, Math.min(END_NOTICE_MS, deadlineMs));
    await stopListeners();
  }

  /** A node that is ready has clients already: its start is as good as over, and it is stopped gracefully behind it. */
  async cutStart(): Promise<void> {
    if (this.#core?.isReady !== true) await this.cut();
  }

  /** Ends everything that still runs, at once. */
  async cut(): Promise<void> {
    this.#isServing = false;
    this.#isStopping = true;
    this.#stopping.abort();
    this.#watch.stop();
    if (this.#core !== null && this.#core.phase !== "stopped") this.#core.abandon();
    await Promise.all([...this.#listeners, ...(this.#admin === null ? [] : [this.#admin])].map((listener) => listener.stop(0)));
    await this.#parts?.close().catch((error) => this.#log.warn("a store did not close cleanly", { error }));
    this.#parts = null;
  }

  #endByItself(error: unknown): void {
    if (this.#isStopping) return;
    this.#log.error("the node can no longer serve and stops", { error });
    void this.cut().finally(() => this.#resolveStopped({ error }));
  }
}

function coreSettings(settings: Settings): NodeCoreSettings {
  const { parameters } = settings.wal;
  return {
    clusterId: settings.clusterId,
    nodeId: settings.nodeId,
    nodeEpoch: settings.nodeEpoch,
    slots: settings.slots,
    failoverTimeoutMs: settings.failoverTimeoutMs,
    isWalPrivate: settings.wal.kind === "memory",
    backlogBytesMax: parameters.backlogBytesMax,
    segmentBytes: parameters.batchBytesMax,
    lingerMs: parameters.lingerMs,
    uploadBytes: settings.uploadBytes,
    uploadSegments: settings.wal.kind === "local" ? 0 : UPLOAD_SEGMENTS_DEFAULT,
    uploadIntervalMs: settings.uploadIntervalMs ?? 0,
    logCacheBytes: settings.logCacheBytes,
    blockCacheBytes: settings.blockCacheBytes,
    routing: settings.routing,
    isMirrored: settings.isMirrored,
    acceptsMissing: settings.acceptsMissing,
    scrubIntervalMs: settings.scrubIntervalSeconds * 1000,
  };
}

function bindOptions({ host, port }: ListenAddress): { hostname: string; port: number } {
  return { hostname: host, port };
}

function withoutScheme(address: string | null): string | null {
  return address === null ? null : address.replace(/^https?:\/\//, "");
}
