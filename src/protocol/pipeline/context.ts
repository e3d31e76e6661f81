/** What a protocol listener is made of. */
import type { InvariantError } from "../../lib/assert.ts";
import type { Clock } from "../../lib/clock.ts";
import type { Random } from "../../lib/random.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import type { Router } from "../../ownership/router.ts";
import type { AnswerGate } from "../../streams/ownership-gate.ts";
import type { CommittedService, StreamService } from "../../streams/stream-service.ts";
import type { WorkQueue } from "../codec/work-queue.ts";
import type { ForwardMarks } from "../http/forward-headers.ts";
import type { RequestBodies } from "../http/request-body.ts";
import type { TrafficObserver } from "../http/request-stats.ts";
import type { RequestForwarder } from "../proxy/forwarder.ts";

export interface ProtocolSettings {
  /** Long polls without data are answered after this. @default 25 */
  readonly longPollSeconds: number;
  /** SSE answers end after this, so that caches and proxies can share them. @default 55 */
  readonly sseSeconds: number;
  /** Default page, and chunk of live reads: larger ones cost fewer requests, and more memory each. @default 64 KiB */
  readonly pageBytes: number;
  /** A Durable Streams catch-up response ends with the record that reaches this size. Null: it is one page. */
  readonly catchUpBytes: number | null;
  /** Origins of pages that may use the listener beside loopback ones; `*`: all. */
  readonly corsOrigins: readonly string[];
  /** Hosts that such pages may name beside loopback ones and those advertised; `*`: all. */
  readonly allowedHosts: readonly string[];
  /** Where clients reach the node's listeners; null where there is none. */
  readonly advertisedUrls: {
    readonly pico: string | null;
    readonly durableStreams: string | null;
    readonly admin: string | null;
  };
}

export interface ProtocolContext {
  readonly service: StreamService;
  /** What is in data objects, of the streams of all nodes. */
  readonly committed: CommittedService;
  readonly router: Router;
  /** What answers pass that tell what this node knows as an owner. @default OPEN_GATE */
  readonly gate?: AnswerGate;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Pick<Logger, "error">;
  readonly settings: ProtocolSettings;
  /** Of all listeners of the node. */
  readonly bodies: RequestBodies;
  /** Runs costly work in slices. Shared by all listeners of the node. */
  readonly work: WorkQueue;
  /** Tells what other nodes pass on from what clients send. @default all of it is a client's own */
  readonly forwardMarks?: ForwardMarks;
  /** Passes requests on to the nodes that own their streams; null: clients are redirected there. @default null */
  readonly forwarder?: RequestForwarder | null;
  /** Seconds that a connection may be idle, live reads apart. @default 60 */
  readonly idleSeconds?: number;
  /** Is told of each answer. @default nobody is told */
  readonly observers?: Readonly<Record<"pico" | "durableStreams", TrafficObserver>>;
  /** A request found state that cannot be trusted: the node ends. */
  readonly onInvariantBroken: (error: InvariantError) => void;
  /** Aborts when the node begins to stop: live reads end cleanly. */
  readonly stopping: AbortSignal;
}
