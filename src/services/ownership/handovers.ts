/**
 * Knows whether streams are changing their owner in a planned way, because a node stops or they are transferred. A request can then be
 * rejected in many places, and succeeds a moment later. At other times a rejection means overload or an outage, which the client should
 * hear of at once. A wrong guess only delays or hastens a rejection, so safety does not depend on this file.
 */

import { sameRegistration } from "../../domain/identity/registration.ts";
import { OWNER_SILENCE_MS } from "../../domain/limits.ts";
import { type Clock, sleep } from "../../lib/clock.ts";
import { COMMAND_VERSION } from "../../metadata/commands/features.ts";
import { type EventSource, type OwnershipEvent, onOwnershipEvent } from "../../metadata/log/ownership-events.ts";
import type { RegistrationEntry } from "../../metadata/state/entries.ts";
import type { OwnerLiveness } from "./owner-liveness.ts";
import type { Reachability } from "./reachability.ts";
import type { ListenerKind, RouteElsewhere } from "./router.ts";

/** The time within which every node learns of a change, from the command log or from heartbeats. */
export const HANDOVER_NOTICE_MS = 3000;
/** A peer repeats a rejected request several times a second, so after this silence it has found the new owner. */
export const PEER_SILENCE_MS = 2000;

export interface HandoversDeps {
  readonly clock: Clock;
  readonly metadata: EventSource;
  readonly liveness: Pick<OwnerLiveness, "isServing" | "silentForMs">;
  readonly reachability: Pick<Reachability, "hasFailedToReach" | "hasReached">;
  /** Aborts when the node begins to stop. */
  readonly stopping: AbortSignal;
}

export class Handovers {
  #seenAtMs = Number.NEGATIVE_INFINITY;
  #reportedAtMs = Number.NEGATIVE_INFINITY;
  #rejectedAtMs = Number.NEGATIVE_INFINITY;

  constructor(private readonly deps: HandoversDeps) {
    onOwnershipEvent(deps.metadata, (event) => {
      if (isHandover(event)) this.#seenAtMs = deps.clock.monotonicMs();
    });
  }

  /** What this node reports to its peers. It leaves out their reports, or two nodes would keep confirming each other. */
  get isSeenHere(): boolean {
    const { stopping, metadata } = this.deps;
    return stopping.aborted || metadata.view.transferringCount > 0 || this.#isRecent(this.#seenAtMs);
  }

  /** Records that a peer's response has reported a handover. */
  noteReport(): void {
    this.#reportedAtMs = this.deps.clock.monotonicMs();
  }

  /** Records that this node has rejected a request that a peer has forwarded. */
  noteRejection(): void {
    this.#rejectedAtMs = this.deps.clock.monotonicMs();
  }

  /**
   * Waits while peers keep forwarding requests to this stopping node, as one does whose view lags. A write that meets a closing connection
   * has an unknown outcome, and cannot be repeated.
   */
  async awaitSilentPeers(waitMsMax: number): Promise<void> {
    const { clock } = this.deps;
    const endMs = clock.monotonicMs() + waitMsMax;
    for (;;) {
      const leftMs = Math.min(endMs, this.#rejectedAtMs + PEER_SILENCE_MS) - clock.monotonicMs();
      if (leftMs <= 0) return;
      await sleep(clock, leftMs);
    }
  }

  /** Whether a handover may be why a request has just been rejected. */
  mayExplainRejection(): boolean {
    return this.isSeenHere || this.#isRecent(this.#reportedAtMs);
  }

  /** Returns the best nodes to serve the clients of this one while it stops, apart from those at the `excluded` addresses. */
  substitutes(listener: ListenerKind, excluded: ReadonlySet<string>): RouteElsewhere[] {
    const { metadata, liveness, reachability } = this.deps;
    const ownAddress = metadata.registration && metadata.view.registration(metadata.registration)?.addresses[listener];
    const candidates = this.#responsivePeers().flatMap((peer) => {
      if (reachability.hasFailedToReach(peer.name)) return [];
      const address = peer.addresses[listener];
      return address === null || address === ownAddress || excluded.has(address) ? [] : [{ peer, address }];
    });
    // A node that has only just started may be serving although its heartbeats do not show it yet.
    const serving = preferring(candidates, ({ peer }) => liveness.isServing(peer.name));
    const reached = preferring(serving, ({ peer }) => reachability.hasReached(peer.name));
    return reached.map(({ peer, address }) => ({
      kind: "elsewhere",
      address,
      node: peer.name,
      ...(peer.commandVersion < COMMAND_VERSION && { olderVersion: peer.commandVersion }),
    }));
  }

  #responsivePeers(): RegistrationEntry[] {
    const { metadata, liveness } = this.deps;
    return [...metadata.view.unendedRegistrations()].filter(
      ({ name, state }) =>
        state === "live" && !sameRegistration(name, metadata.registration) && liveness.silentForMs(name) < OWNER_SILENCE_MS,
    );
  }

  #isRecent(timeMs: number): boolean {
    return this.deps.clock.monotonicMs() - timeMs < HANDOVER_NOTICE_MS;
  }
}

function isHandover(event: OwnershipEvent): boolean {
  if (event.type === "nodes_changed") return event.hasEnded;
  if (event.type === "stream_changed") return event.before !== null && event.before.transfer !== null;
  return event.type === "stream_released";
}

/** Returns the preferred items, or all if there are none. */
function preferring<Item>(items: Item[], isPreferred: (item: Item) => boolean): Item[] {
  return items.some(isPreferred) ? items.filter(isPreferred) : items;
}
