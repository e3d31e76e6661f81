/**
 * Runs a function on the owner of a stream, which may be this node. It follows a stream that has moved.
 *
 * A call for a client does not begin once that has gone, whether it has waited for a failover, a move or the load of a coordinator. A call
 * that has begun is not disturbed, so its caller learns the result and can finish the request.
 */

import type { NewRecord } from "../../engine/records/record.ts";
import type { Clock } from "../../lib/clock.ts";
import { isPicoError, PicoError, unavailable } from "../../lib/errors.ts";
import { liveEntry } from "../../metadata/live-entry.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import { requireClient } from "../ownership/client-gone.ts";
import { errorOfRoute } from "../ownership/owner-down.ts";
import { listenerOf } from "../ownership/owner-listener.ts";
import type { CallOptions, PeerChannel } from "../ownership/peer-channel.ts";
import { checkPeerRequest } from "../ownership/peer-format.ts";
import type { RequestHolds } from "../ownership/request-holds.ts";
import { Reroutes } from "../ownership/reroutes.ts";
import type { RouteElsewhere, Router } from "../ownership/router.ts";

/** Only the sender knows whether the client is still there. So a call that has waited longer than this at the owner goes back to it. */
const OWNER_WAIT_MS_MAX = 100;
/**
 * So does one that has taken longer than this to arrive, as it does if the owner was frozen. That is measured between two nodes' clocks,
 * and a busy cluster is slow too, so each further attempt gets twice as long.
 */
const TRANSIT_MS_MAX = 500;

export interface OwnerCallsDeps {
  readonly clock: Clock;
  readonly metadata: Pick<Metadata, "view" | "catchUp" | "databaseNowMs">;
  readonly router: Pick<Router, "route">;
  readonly holds: Pick<RequestHolds, "begin">;
  readonly peers: Pick<PeerChannel, "define" | "requireSupport">;
  /** Aborts when the node stops. */
  readonly stopping: AbortSignal;
}

/**
 * Requests and results are JSON values, in which a member named `record` may be a record. Resolves with null if the stream is gone.
 * `signal` interrupts a call that waits for something, such as a receive. `clientGone` only keeps a call from beginning.
 */
export type OwnerCall<Request, Result> = (
  streamId: number,
  request: Request,
  signal?: AbortSignal,
  clientGone?: AbortSignal,
) => Promise<{ readonly result: Result } | null>;

/** The peer format gives some names of members a meaning, and users' texts may have them, so a value travels as a string. */
interface Packed {
  readonly json: string;
  readonly records: readonly NewRecord[];
}

/** `index` is how far the sender has applied the command log. */
interface PeerRequest extends Packed {
  readonly streamId: number;
  readonly index: number;
  /** The cluster's time after which a client's call may not begin. Absent if there is no client. */
  readonly beginByMs?: number;
}

/** Has neither a value nor an error if the call has not begun, and must be routed again. */
interface PeerReply extends Partial<Packed> {
  readonly error?: PicoError;
  readonly index: number;
}

export function defineOwnerCall<Request, Result>(
  deps: OwnerCallsDeps,
  type: string,
  handle: (entry: StreamEntry, request: Request, signal: AbortSignal) => Promise<Result>,
  options: CallOptions = {},
): OwnerCall<Request, Result> {
  return defineTargetCall(deps, type, async (entry) => entry, handle, options);
}

/** For a call on something that the owner may first have to load, such as the stream's coordinator. It begins after the load. */
export function defineTargetCall<Target, Request, Result>(
  deps: OwnerCallsDeps,
  type: string,
  targetOf: (entry: StreamEntry) => Promise<Target>,
  handle: (target: Target, request: Request, signal: AbortSignal) => Promise<Result>,
  options: CallOptions = {},
): OwnerCall<Request, Result> {
  return defineCall(deps, type, targetOf, handle, (owner) => deps.peers.requireSupport(owner, type, options));
}

/** `checkOwner` throws if the request must not be sent to that node. */
function defineCall<Target, Request, Result>(
  { clock, metadata, router, peers, stopping }: OwnerCallsDeps,
  type: string,
  targetOf: (entry: StreamEntry, request: Request) => Promise<Target>,
  handle: (target: Target, request: Request, signal: AbortSignal) => Promise<Result>,
  checkOwner: (owner: RouteElsewhere, request: Request) => void,
): OwnerCall<Request, Result> {
  const { view } = metadata;

  /** Returns null if another node has the stream after all, if it is gone, or if the call may no longer begin. */
  const runHere = async (
    entry: StreamEntry,
    request: Request,
    signal: AbortSignal,
    mayBegin: () => boolean,
  ): Promise<{ readonly result: Result } | null> => {
    try {
      const target = await targetOf(entry, request);
      return mayBegin() ? { result: await handle(target, request, signal) } : null;
    } catch (error) {
      if (!isPicoError(error)) throw error;
      const isRenamed = error.code === "not_found" && liveEntry(view, entry.streamId)?.name !== entry.name;
      // A delete ends the stream's coordinator, which then tells its requests to try again.
      const isDeleted = error.code === "unavailable" && liveEntry(view, entry.streamId) === null;
      if (isRenamed || isDeleted || error.details.ownedElsewhere !== undefined) return null;
      throw error;
    }
  };

  const serve = async (message: PeerRequest, signal: AbortSignal, arrivedMs: number, mayCatchUp = true): Promise<PeerReply> => {
    const entry = liveEntry(view, message.streamId);
    const isHere = entry !== null && (await router.route(entry.name, listenerOf(view, entry.streamId))).kind === "here";
    if (!isHere && mayCatchUp && message.index > view.appliedIndex) {
      await metadata.catchUp();
      return serve(message, signal, arrivedMs, false);
    }
    const { beginByMs } = message;
    const mayBegin = (): boolean =>
      beginByMs === undefined || (clock.monotonicMs() - arrivedMs <= OWNER_WAIT_MS_MAX && metadata.databaseNowMs() <= beginByMs);
    try {
      checkPeerRequest(message.json);
      const done = isHere ? await runHere(entry, unpack(message), signal, mayBegin) : null;
      return { ...(done !== null && pack(done)), index: view.appliedIndex };
    } catch (error) {
      if (!isPicoError(error)) throw error;
      return { error, index: view.appliedIndex };
    }
  };
  const send = peers.define<PeerRequest, PeerReply>(type, (message, signal) => serve(message, signal, clock.monotonicMs()));

  return async (streamId, request, signal, clientGone) => {
    let transitMsMax = TRANSIT_MS_MAX;
    for (const reroutes = new Reroutes(clock); ; ) {
      const entry = liveEntry(view, streamId);
      if (entry === null) return null;
      const route = await router.route(entry.name, listenerOf(view, streamId));
      requireClient(clientGone);
      if (route.kind === "unavailable") throw errorOfRoute(route);
      if (route.kind === "here") {
        const done = await runHere(entry, request, signal ?? stopping, () => clientGone?.aborted !== true);
        if (done !== null) return done;
      } else {
        if (signal?.aborted === true) throw unavailable("the request was interrupted");
        checkOwner(route, request);
        const deadline = clientGone === undefined ? {} : { beginByMs: Math.floor(metadata.databaseNowMs()) + transitMsMax };
        const message = { ...pack(request), streamId, index: view.appliedIndex, ...deadline };
        transitMsMax *= 2;
        const { error, json, records = [], index } = await send(route, message, signal);
        if (error !== undefined) throw error;
        if (json !== undefined) return unpack({ json, records });
        if (index > view.appliedIndex) await metadata.catchUp();
      }
      if (stopping.aborted || !(await reroutes.next())) throw unavailable(`${entry.name} is moving to another node`);
    }
  };
}

/** Makes a call wait for a failover if the owner is down. It does not suit a caller that asks many owners, and can do without one. */
export function withHold<Request, Result>(holds: OwnerCallsDeps["holds"], call: OwnerCall<Request, Result>): OwnerCall<Request, Result> {
  return async (streamId, request, signal, clientGone) => {
    // A caller that can interrupt its call also does that when its client leaves.
    const hold = holds.begin(signal ?? clientGone);
    for (;;) {
      try {
        return await call(streamId, request, signal, clientGone);
      } catch (error) {
        if (!(await hold.untilServed(error))) throw error;
      }
    }
  };
}

/**
 * Marks a call that changes nothing. If its response is lost, it fails with `unavailable` instead of `unknown_outcome`, which would be
 * logged as an error. Responses are also lost in ordinary use, whenever the caller interrupts a wait.
 */
export function readOnly<Request, Result>(call: OwnerCall<Request, Result>): OwnerCall<Request, Result> {
  return (streamId, request, signal, clientGone) =>
    call(streamId, request, signal, clientGone).catch((error: unknown) => {
      throw isPicoError(error, "unknown_outcome") ? unavailable("the response from another node was lost", { cause: error }) : error;
    });
}

/** Defines one call. `method` identifies it between nodes, so it is permanent, as is the order of the values. */
export type DefineOwnerMethod<Target> = <Result, Values extends readonly unknown[] = []>(
  method: string,
  handle: (target: Target, values: Values, signal: AbortSignal) => Promise<Result>,
  options?: CallOptions,
) => OwnerCall<Values, Result>;

interface Method<Target> extends CallOptions {
  readonly handle: (target: Target, values: never, signal: AbortSignal) => Promise<unknown>;
}

interface MethodRequest {
  readonly method: string;
  readonly values: unknown;
}

/** For several calls that share a message type, and that run on the same target, such as the stream's coordinator. */
export function defineOwnerMethods<Target>(
  deps: OwnerCallsDeps,
  type: string,
  targetOf: (entry: StreamEntry, request: MethodRequest) => Promise<Target>,
): DefineOwnerMethod<Target> {
  const methods = new Map<string, Method<Target>>();
  const dispatch = async (target: Target, { method, values }: MethodRequest, signal: AbortSignal): Promise<never> => {
    const handle = methods.get(method)?.handle;
    if (handle === undefined) throw new PicoError("incompatible", `another node called ${type} ${method}; upgrade PicoMQ`, { type });
    // Both casts hold because one definition gives a method its caller and its handler.
    return handle(target, values as never, signal) as Promise<never>;
  };
  const call = defineCall(deps, type, targetOf, dispatch, (owner, { method }) =>
    deps.peers.requireSupport(owner, `${type} ${method}`, methods.get(method) ?? {}),
  );
  return (method, handle, options) => {
    methods.set(method, { ...options, handle });
    return (streamId, values, signal, clientGone) => call(streamId, { method, values }, signal, clientGone);
  };
}

function pack(value: unknown): Packed {
  const records: NewRecord[] = [];
  const json = JSON.stringify(value, (member, item) =>
    member === "record" && item?.headers !== undefined ? records.push(item) - 1 : item,
  );
  return { json, records };
}

function unpack<Value>({ json, records }: Packed): Value {
  if (records.length === 0) return JSON.parse(json);
  return JSON.parse(json, (member, item) => (member === "record" && typeof item === "number" ? records[item] : item));
}
