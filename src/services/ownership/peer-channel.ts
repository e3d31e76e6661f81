/**
 * The one channel for messages between nodes. A service defines each of its message types with a handler, and gets the function that
 * sends such a message. Every node runs the same services, so the receiver has the same handler.
 *
 * A new message type declares `since`, because an older node does not know it.
 */

import { assert } from "../../lib/assert.ts";
import type { Clock, Timer } from "../../lib/clock.ts";
import { PicoError } from "../../lib/errors.ts";
import { olderNodeError } from "../../metadata/commands/features.ts";
import type { View } from "../../metadata/state/view.ts";
import { checkPeerRequest, decodePeerMessage, encodePeerMessage } from "./peer-format.ts";
import { type ReplyRoom, UNLIMITED_ROOM } from "./reply-room.ts";
import type { RouteElsewhere, Router } from "./router.ts";

/** How often the receiver of a message in flight is checked. One that is fenced or silent may never reply. */
const RECEIVER_CHECK_MS = 500;
/** The longest wait for a reply. The receiver's own time limits end a request sooner. */
const REPLY_WAIT_MS = 45_000;

/** A request about no segments, to which a serving node of any version replies without doing anything. An unregistered one rejects it. */
export function emptyPeerMessage(): Uint8Array {
  return encodePeerMessage({ type: "segments", operation: "peek", request: { parts: [] }, listener: "pico", index: 0 });
}

/** Carries a message to another node's `PeerChannel.serve`, once. */
export interface PeerTransport {
  /**
   * Resolves with the reply. Rejects with `unknown_outcome` if the node may have acted on the message, and with another `PicoError`
   * if it has not: `OwnerDownError` if it could not be reached. Rejects promptly when `signal` aborts.
   */
  send(to: RouteElsewhere, message: Uint8Array, signal: AbortSignal): Promise<Uint8Array>;
}

/** Rejects as `PeerTransport.send` does. An abort of `signal` also aborts that of the handler. */
export type PeerSender<Request, Reply> = (to: RouteElsewhere, request: Request, signal?: AbortSignal) => Promise<Reply>;

type Handler<Request, Reply> = (request: Request, signal: AbortSignal, room: ReplyRoom) => Promise<Reply>;

export interface CallOptions {
  /**
   * The command version that introduced the call. It is not sent to an older node, but fails with `unavailable`. Absent if every node that
   * can join the cluster knows the call.
   */
  readonly since?: number | undefined;
}

export interface PeerChannelDeps {
  readonly clock: Clock;
  readonly view: Pick<View, "registration">;
  readonly router: Pick<Router, "isLost">;
  readonly transport: PeerTransport;
  /** Aborts when the node stops. */
  readonly stopping: AbortSignal;
}

export class PeerChannel {
  readonly #handlers = new Map<string, Handler<never, object>>();

  constructor(private readonly deps: PeerChannelDeps) {}

  define<Request extends object, Reply extends object>(
    type: string,
    handler: Handler<Request, Reply>,
    options: CallOptions = {},
  ): PeerSender<Request, Reply> {
    assert(!this.#handlers.has(type), "a message type has one handler");
    this.#handlers.set(type, handler);
    return async (to, request, signal) => {
      this.requireSupport(to, type, options);
      return decodePeerMessage<Reply>(await this.#send(to, encodePeerMessage({ type, ...request }), signal));
    };
  }

  /** Throws `unavailable` if the receiver is older than the call. Calls that share a message type are checked one by one with this. */
  requireSupport({ node }: RouteElsewhere, name: string, { since }: CallOptions): void {
    if (since === undefined) return;
    const receiver = this.deps.view.registration(node);
    if (receiver !== null && receiver.commandVersion < since) throw olderNodeError({ since, label: `the call "${name}"` }, node.nodeId);
  }

  /** Handles a message from another node, and returns the reply. */
  async serve(bytes: Uint8Array, signal: AbortSignal, room: ReplyRoom = UNLIMITED_ROOM): Promise<Uint8Array> {
    const { type, ...request } = decodePeerMessage<{ readonly type: string }>(bytes, checkPeerRequest);
    const handler = this.#handlers.get(type);
    if (handler === undefined) throw new PicoError("incompatible", `another node sent a message of type ${type}; upgrade PicoMQ`, { type });
    return encodePeerMessage(await handler(request as never, signal, room));
  }

  /** Stops waiting for the reply once none can be expected. Any message may be a write. */
  #send(to: RouteElsewhere, message: Uint8Array, signal: AbortSignal | undefined): Promise<Uint8Array> {
    const { clock, router, transport, stopping } = this.deps;
    const abort = new AbortController();
    const giveUpAtMs = clock.monotonicMs() + REPLY_WAIT_MS;
    const check = (): void => {
      if (stopping.aborted || router.isLost(to.node, { hasWrite: true }) || clock.monotonicMs() >= giveUpAtMs) abort.abort();
      else timer = clock.schedule(RECEIVER_CHECK_MS, check);
    };
    let timer: Timer = clock.schedule(RECEIVER_CHECK_MS, check);
    const giveUp = () => abort.abort();
    signal?.addEventListener("abort", giveUp, { once: true });
    return transport.send(to, message, abort.signal).finally(() => {
      timer.cancel();
      signal?.removeEventListener("abort", giveUp);
    });
  }
}
