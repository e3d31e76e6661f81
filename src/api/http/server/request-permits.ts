/**
 * Makes costly requests take turns on a node with little memory. The budget for bodies counts only their bytes, and a request may build a
 * hundred times as much from them: objects for each record, partition or queue that it names.
 *
 * A request takes its permit after its body has arrived, because the runtime would buffer an unread one, and before that is parsed. It
 * keeps the permit until its response is ready, or until it begins to wait for an event.
 */

import type { MemoryBudgets } from "../../../domain/memory/memory-budgets.ts";
import type { MemoryLevel } from "../../../domain/memory/memory-level.ts";
import { SmallResponses } from "../../../domain/memory/small-responses.ts";
import { FairSemaphore } from "../../../lib/async/fair-semaphore.ts";
import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import { type Permit, WorkPermits } from "../../../lib/async/work-permits.ts";
import { type Clock, sleep } from "../../../lib/clock.ts";
import { KIB, MIB } from "../../../lib/units.ts";
import type { Grant } from "../../../services/auth/grant.ts";
import { countValues } from "./json-values.ts";

/** A request that builds no more than this needs no permit, so that no heartbeat, extension or small append ever waits. */
const FREE_BYTES_MAX = 16 * KIB;
/** What is assumed for a request whose body says nothing about its response, such as a list or a description. */
export const DOCUMENT_BYTES = 512 * KIB;
/** The promises and results of the work on one stream, partition, queue or job. */
export const PART_BYTES = KIB;
/** The objects of a record, however small it is. */
export const RECORD_BYTES = 256;
/** What a poll keeps for each value of its body while it waits. */
const WAITING_VALUE_BYTES = 160;
/** A record or an entry of a batch may have only a few bytes. */
const BUILT_BYTES_PER_BATCH_BYTE = 64;
/** Large batches are parsed one after another, so only one of them is ever unaccounted for. */
const UNPARSED_BATCH_BYTES_MAX = 2 * MIB;
/** A poll without room to wait responds after this long, which keeps its client from asking in a tight loop. */
export const POLL_PAUSE_MS = 1000;
/** This share of the budget for polls is kept for those that have no room to wait. */
const LOOKING_SHARE = 1 / 8;
/** While memory is short, only this share of the usual number of polls waits. */
const SHORT_SHARE = 1 / 4;
/** One request counts as at most this share of the permits. That leaves room for lighter ones, but not for a second of its size. */
const REQUEST_SHARE_MAX = 0.6;
/** A value that is only parsed, such as one within a job's own JSON. */
const PARSED_VALUE_BYTES = 32;

/** The part of an `Exchange` that permits concern. */
interface PermittedRequest {
  readonly request: Request;
  readonly grant: Pick<Grant, "checkValid"> | null;
  readonly forwarded: object | null;
  readonly permits: RequestPermits | null;
  permit: Permit | null;
}

interface Room {
  bytes: number;
  readonly bytesMax: number;
}

/** Shared by all HTTP listeners of a node. */
export class RequestPermits {
  readonly work: WorkPermits;
  /** A request keeps its permit while its parts are forwarded. If those needed the same permits, two nodes would wait for each other. */
  readonly forwardedWork: WorkPermits;
  /** What batches for topics and forwarded shared appends keep until their responses. That outlasts their permits if an owner is frozen. */
  readonly batches: FairSemaphore;
  /** Separate for the same reason as `forwardedWork`. */
  readonly forwardedBatches: FairSemaphore;
  readonly weightBytesMax: number;
  readonly smallResponses: SmallResponses;
  readonly #waitingPolls: Room;
  readonly #lookingPolls: Room;
  readonly #unreadBodies: Room;

  constructor(
    private readonly clock: Clock,
    budgets: Pick<MemoryBudgets, "requestWorkBytes" | "waitingRequestsBytes" | "pagesBytes">,
  ) {
    this.work = new WorkPermits(clock, budgets.requestWorkBytes);
    this.forwardedWork = new WorkPermits(clock, budgets.requestWorkBytes);
    this.batches = new FairSemaphore(budgets.waitingRequestsBytes);
    this.forwardedBatches = new FairSemaphore(budgets.waitingRequestsBytes);
    this.weightBytesMax = Math.floor(budgets.requestWorkBytes * REQUEST_SHARE_MAX);
    this.smallResponses = new SmallResponses(budgets.pagesBytes);
    this.#waitingPolls = { bytes: 0, bytesMax: budgets.waitingRequestsBytes * (1 - LOOKING_SHARE) };
    this.#lookingPolls = { bytes: 0, bytesMax: budgets.waitingRequestsBytes * LOOKING_SHARE };
    this.#unreadBodies = { bytes: 0, bytesMax: budgets.waitingRequestsBytes };
  }

  /** Reserves what a poll with this body keeps while it waits. Returns null if there is no room. */
  reserveWait(body: Uint8Array | null, level: MemoryLevel = "ok"): Disposable | null {
    return reserveIn(this.#waitingPolls, keptBytesOf(body), level === "ok" ? 1 : SHORT_SHARE);
  }

  /** The same for a poll that only looks. That too can take long, while its queues are loaded. */
  reserveLook(body: Uint8Array | null): Disposable | null {
    return reserveIn(this.#lookingPolls, keptBytesOf(body));
  }

  /** Reserves what the runtime buffers of a body (`unread-body.ts`). Returns null if there is no room. */
  reserveUnread(bytes: number): Disposable | null {
    return reserveIn(this.#unreadBodies, bytes);
  }

  pause(waitMs: number, signal: AbortSignal): Promise<void> {
    return sleep(this.clock, Math.min(waitMs, POLL_PAUSE_MS), signal);
  }
}

function keptBytesOf(body: Uint8Array | null): number {
  return body === null ? 0 : weigh(body, WAITING_VALUE_BYTES);
}

function weigh(body: Uint8Array, valueBytes: number): number {
  const { requestValues, parsedValues } = countValues(body);
  return body.length + requestValues * valueBytes + parsedValues * PARSED_VALUE_BYTES;
}

function reserveIn(room: Room, wantedBytes: number, share = 1): Disposable | null {
  const bytes = wantedBytes <= FREE_BYTES_MAX ? 0 : wantedBytes;
  if (bytes > 0 && room.bytes > 0 && room.bytes + bytes > room.bytesMax * share) return null;
  room.bytes += bytes;
  return {
    [Symbol.dispose]: () => {
      room.bytes -= bytes;
    },
  };
}

/**
 * Calls `serve` once the request may build `bytes`, which is at once with ample memory. Requests wait in line with others of the same
 * `kind`. Rejects if the client leaves or its token ends meanwhile.
 */
export function withPermit<T>(exchange: PermittedRequest, kind: unknown, bytes: number, serve: () => MaybePromise<T>): MaybePromise<T> {
  const { permits } = exchange;
  if (permits === null || bytes <= FREE_BYTES_MAX) return serve();
  // A request that is routed again must not wait for its own permit.
  releasePermit(exchange);
  const work = exchange.forwarded === null ? permits.work : permits.forwardedWork;
  const permit = work.acquire(kind, Math.min(bytes, permits.weightBytesMax), exchange.request.signal);
  const begin = (granted: Permit): MaybePromise<T> => {
    exchange.permit = granted;
    exchange.grant?.checkValid();
    return serve();
  };
  return permit instanceof Promise ? permit.then(begin) : begin(permit);
}

/**
 * Waits until a batch may keep `bytes` for as long as it takes. `target` is the id of its topic, or the path of its route if it has many
 * targets. Returns null if it is not counted. Rejects if the client leaves.
 */
export function reserveBatch(
  { permits, forwarded, request }: PermittedRequest,
  target: number | string,
  bytes: number,
): MaybePromise<Permit | null> {
  if (permits === null || bytes <= FREE_BYTES_MAX) return null;
  return (forwarded === null ? permits.batches : permits.forwardedBatches).acquire(target, bytes, request.signal);
}

export function releasePermit(exchange: PermittedRequest): void {
  exchange.permit?.release();
  exchange.permit = null;
}

/** Estimates what a request builds from a JSON body. Each value may name a stream, a partition, a queue or a job. */
export function jsonWorkBytes({ permits }: PermittedRequest, body: Uint8Array): number {
  return permits === null ? 0 : body.length + weigh(body, PART_BYTES);
}

/** Returns the most that is built from a batch of records. Resize the permit once the batch is parsed. */
export function batchWorkBytes(body: Uint8Array): number {
  return Math.min(body.length * BUILT_BYTES_PER_BATCH_BYTE, UNPARSED_BATCH_BYTES_MAX);
}
