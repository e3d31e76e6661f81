/** Ends the wait of a receive from many queues when its worker asks for that. Behind a load balancer, the receive may wait at any node. */
import { sameRegistration } from "../../../domain/identity/registration.ts";
import { LruMap } from "../../../lib/collections/lru-map.ts";
import { isPicoError } from "../../../lib/errors.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import type { PeerChannel, PeerSender } from "../../ownership/peer-channel.ts";

/** An interrupt may arrive before its receive, so this many are remembered. */
const REMEMBERED_MAX = 1000;

export interface InterruptsDeps {
  readonly metadata: Pick<Metadata, "view" | "registration">;
  readonly peers: Pick<PeerChannel, "define">;
  readonly onFatal: (error: unknown) => void;
}

interface InterruptMessage {
  readonly receiverId: string;
}

export class Interrupts {
  /** The receives in progress on this node. A worker that repeats a receive may have several with one id. */
  readonly #receives = new Map<string, Set<AbortController>>();
  readonly #interrupted = new LruMap<string, true>(REMEMBERED_MAX);
  readonly #sendToPeer: PeerSender<InterruptMessage, object>;

  constructor(private readonly deps: InterruptsDeps) {
    const handle = async ({ receiverId }: InterruptMessage): Promise<object> => {
      this.#interruptHere(receiverId);
      return {};
    };
    this.#sendToPeer = deps.peers.define("interrupt receive", handle);
  }

  /** Runs a receive. The signal that it gets aborts at an interrupt. */
  async during<Result>(receiverId: string, receive: (interrupted: AbortSignal) => Promise<Result>): Promise<Result> {
    const interrupt = new AbortController();
    if (this.#interrupted.get(receiverId) !== undefined) interrupt.abort();
    const receives = this.#receives.get(receiverId) ?? new Set();
    this.#receives.set(receiverId, receives.add(interrupt));
    try {
      return await receive(interrupt.signal);
    } finally {
      receives.delete(interrupt);
      if (receives.size === 0) this.#receives.delete(receiverId);
    }
  }

  /** Does not wait for the other nodes. If one cannot be reached, its receive goes on until its timeout, or until the worker closes it. */
  interrupt(receiverId: string): void {
    this.#interruptHere(receiverId);
    if (this.#receives.has(receiverId)) return;
    const { view, registration } = this.deps.metadata;
    for (const { name: node, addresses, state } of view.unendedRegistrations()) {
      if (state !== "live" || addresses.pico === null || sameRegistration(node, registration)) continue;
      this.#sendToPeer({ kind: "elsewhere", address: addresses.pico, node }, { receiverId }).catch((error: unknown) => {
        if (!isPicoError(error)) this.deps.onFatal(error);
      });
    }
  }

  #interruptHere(receiverId: string): void {
    this.#interrupted.set(receiverId, true);
    for (const interrupt of this.#receives.get(receiverId) ?? []) interrupt.abort();
  }
}
