/**
 * Serves a stream service through the real listeners of both protocols, on loopback. Options set the other dependencies, such
 * as the clock and the live-read limits.
 */
import { createDurableStreamsListener } from "../../src/api/http/durable-streams/listener.ts";
import { createPicoListener } from "../../src/api/http/pico/listener.ts";
import type { ProtocolContext, ProtocolSettings } from "../../src/api/http/pipeline/context.ts";
import { RequestBodies } from "../../src/api/http/server/request-body.ts";
import { PAGE_BYTES_DEFAULT, REQUEST_BYTES_DEFAULT } from "../../src/domain/limits.ts";
import { WorkQueue } from "../../src/lib/async/work-queue.ts";
import { BufferPool } from "../../src/lib/buffer-pool.ts";
import { type Clock, systemClock } from "../../src/lib/clock.ts";
import { systemRandom } from "../../src/lib/random.ts";
import { MIB } from "../../src/lib/units.ts";
import { CATCH_UP_BYTES } from "../../src/node/config/limits.ts";
import type { OwnershipGate } from "../../src/services/streams/ownership-gate.ts";
import { NO_EFFECTS } from "../../src/services/streams/protection.ts";
import type { StreamService } from "../../src/services/streams/stream-service.ts";
import { notFound } from "../../src/services/streams/stream-service.ts";
import { fakeService } from "./fake-service.ts";
import { collectedLog } from "./node-logs.ts";

export interface TestListeners {
  readonly pico: string;
  readonly durableStreams: string;
  /** Signals that the node is stopping, while the listeners stay open. */
  beginStop(): void;
  stop(): Promise<void>;
}

export interface TestListenerOptions {
  readonly clock?: Clock;
  readonly settings?: Partial<ProtocolSettings>;
  readonly idleSeconds?: number;
  readonly bodies?: RequestBodies;
  readonly work?: WorkQueue;
  readonly gate?: OwnershipGate;
  readonly observers?: NonNullable<ProtocolContext["observers"]>;
  /** @default every stream is served here */
  readonly router?: ProtocolContext["router"];
  readonly committed?: ProtocolContext["committed"];
  /** @default the view has no stream */
  readonly appendTargets?: ProtocolContext["appendTargets"];
}

const NOTHING_COMMITTED: ProtocolContext["committed"] = {
  head: (name) => Promise.reject(notFound(name)),
  read: ({ name }) => Promise.reject(notFound(name)),
};

/** A context for plain streams. A test that needs another service replaces it in the result. */
export function testContext(
  service: StreamService,
  stopping: AbortSignal,
  { clock = systemClock, settings = {}, bodies = new RequestBodies(REQUEST_BYTES_DEFAULT), ...limits }: TestListenerOptions = {},
): ProtocolContext {
  return {
    service,
    topics: fakeService("topics", { find: () => null, lookUp: () => null, reviewChange: async () => NO_EFFECTS }),
    recordCounter: fakeService("recordCounter", {}),
    retentionPreview: fakeService("retentionPreview", {}),
    partitioners: fakeService("partitioners", {}),
    search: fakeService("search", { decoderFor: () => null }),
    schemas: fakeService("schemas", { lookUpFor: () => async () => new Map() }),
    files: fakeService("files", { status: async () => null, columnsOf: () => [] }),
    subscriptions: fakeService("subscriptions", { isNameTaken: () => false }),
    payloads: fakeService("payloads"),
    groups: fakeService("groups", { forClient: () => fakeService("groups") }),
    queues: fakeService("queues", {
      authorizedBy: () => fakeService("queues", { requireErrorsOf: async () => {} }),
      revealOutput: () => null,
      checkStreamCreation: () => {},
      givenRetentionOptions: () => ({}),
      outputs: fakeService("outputs", { isOutput: () => false, prefixes: () => [], listedPrefixes: () => [], followNames: async () => {} }),
    }),
    router: { route: () => ({ kind: "here" }), isLost: () => false },
    committed: NOTHING_COMMITTED,
    buffers: new BufferPool(MIB, { fillsReleased: true }),
    access: "auth_off",
    isReady: () => true,
    appendTargets: () => null,
    eventTimes: { admit: (_name, records) => records, checkFor: () => () => {} },
    clock,
    random: systemRandom,
    log: collectedLog,
    settings: {
      longPollSeconds: 25,
      sseSeconds: 55,
      pageBytes: PAGE_BYTES_DEFAULT,
      catchUpBytes: settings.pageBytes === undefined ? CATCH_UP_BYTES : null,
      corsOrigins: [],
      allowedHosts: [],
      advertisedUrls: { pico: null, durableStreams: null, admin: null },
      ...settings,
    },
    work: new WorkQueue(clock),
    ...limits,
    bodies,
    onInvariantBroken: () => undefined,
    stopping,
  };
}

export function listenTo(service: StreamService, options: TestListenerOptions = {}): TestListeners {
  const stopping = new AbortController();
  const context = testContext(service, stopping.signal, options);
  const listeners = [createPicoListener(context), createDurableStreamsListener(context)] as const;
  const [pico, durableStreams] = listeners.map((listener) => listener.listen({ hostname: "127.0.0.1", port: 0 }).address);
  return {
    pico: pico ?? "",
    durableStreams: durableStreams ?? "",
    beginStop: () => stopping.abort(),
    async stop() {
      stopping.abort();
      await Promise.all(listeners.map((listener) => listener.stop(0)));
    },
  };
}
