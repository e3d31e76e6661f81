/**
 * Notices that a peer's process has exited, so that it can be fenced long before its failover timeout. All of these must hold:
 *
 * - Its heartbeat counter has stood still for a poll, while this node's own heartbeats succeeded.
 * - No database connection holds its presence. A stalled process keeps its connections.
 * - Its address refuses connections. A process that has lost only the database keeps its port.
 *
 * These are hints, and either of the last two can be wrong. Safety does not depend on them (`ownership-check.ts`), so a wrong
 * verdict costs one needless failover. In doubt, the failover timeout applies.
 */

import { formatRegistration, type RegistrationName } from "../../domain/identity/registration.ts";
import { HEARTBEAT_TRUST_MS } from "../../domain/limits.ts";
import type { PortProbe } from "../../io/port-probe.ts";
import type { Presence } from "../../io/sql/sql-store.ts";
import type { Clock } from "../../lib/clock.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import type { ObservedNode } from "../../metadata/membership/heartbeat-monitor.ts";
import { probeAddressOf } from "../../metadata/membership/predecessor-monitor.ts";
import type { RegistrationEntry } from "../../metadata/state/entries.ts";
import type { View } from "../../metadata/state/view.ts";

/** Pause before another attempt to reach a peer whose address has never accepted a connection from this node. */
export const FIRST_CONTACT_RETRY_MS = 5000;

export interface ExitWatchOptions {
  readonly clock: Clock;
  readonly log: Logger;
  readonly view: Pick<View, "registration">;
  readonly presence: Pick<Presence, "isHeld">;
  readonly probePort: PortProbe;
  /** Called when `hasExited` becomes true for a peer. */
  readonly onExited: () => void;
}

interface WatchedPeer {
  /** The heartbeat counter when this node began to watch. */
  readonly firstCounter: number;
  /** A refusal says nothing unless the address has accepted before. It may be firewalled, or be valid only outside a container. */
  hasAccepted: boolean;
  /** Monotonic time of the last failed attempt at a first contact, or null if none has failed. */
  contactFailedMs: number | null;
  isBusy: boolean;
  /** The heartbeat counter at which the process was found to have exited, or null. */
  exitCounter: number | null;
}

export class ExitWatch {
  readonly #options: ExitWatchOptions;
  /** Keyed by `formatRegistration`. */
  #peers = new Map<string, WatchedPeer>();

  constructor(options: ExitWatchOptions) {
    this.#options = options;
  }

  /** A later heartbeat voids the verdict. */
  hasExited(name: RegistrationName, counter: number): boolean {
    return this.#peers.get(formatRegistration(name))?.exitCounter === counter;
  }

  /** Call after each poll with the live peers. Starts the checks that are due, and does not wait for them. */
  check(self: RegistrationEntry, nodes: Iterable<ObservedNode>): void {
    const peers = new Map<string, WatchedPeer>();
    for (const node of nodes) {
      const { presence } = node.reported;
      const entry = this.#options.view.registration(node.registration);
      const address = entry?.state === "live" ? probeAddressOf(entry.addresses) : null;
      if (presence === null || address === null) continue;
      const key = formatRegistration(node.registration);
      const peer = this.#peers.get(key) ?? newPeer(node.counter);
      peers.set(key, peer);
      if (peer.isBusy || peer.exitCounter === node.counter) continue;
      if (address === probeAddressOf(self.addresses)) {
        if (isReplaced(peer, node)) void this.#checkExit(peer, node, presence, null);
      } else if (!peer.hasAccepted) {
        if (this.#isContactDue(peer)) void this.#makeFirstContact(peer, node, address);
      } else if (node.stalledMs > 0) {
        void this.#checkExit(peer, node, presence, address);
      }
    }
    this.#peers = peers;
  }

  #isContactDue({ contactFailedMs }: WatchedPeer): boolean {
    return contactFailedMs === null || this.#options.clock.monotonicMs() - contactFailedMs >= FIRST_CONTACT_RETRY_MS;
  }

  async #makeFirstContact(peer: WatchedPeer, { registration }: ObservedNode, address: string): Promise<void> {
    const { clock, log, probePort } = this.#options;
    peer.isBusy = true;
    peer.hasAccepted = (await probePort(address)) === "open";
    peer.isBusy = false;
    if (peer.hasAccepted) return;
    if (peer.contactFailedMs === null) {
      log.info("cannot connect to a peer's address; until that works, its exit is noticed only after the failover timeout", {
        registration: formatRegistration(registration),
        address,
      });
    }
    peer.contactFailedMs = clock.monotonicMs();
  }

  /** `address` is null if this node has it now. Never rejects. */
  async #checkExit(peer: WatchedPeer, node: ObservedNode, presence: number, address: string | null): Promise<void> {
    const { log, probePort, onExited } = this.#options;
    peer.isBusy = true;
    try {
      if (await this.#options.presence.isHeld(presence)) return;
      if (address !== null && (await probePort(address)) !== "refused") return;
      peer.exitCounter = node.counter;
      onExited();
    } catch (error) {
      log.debug("failed to check whether a silent node has exited", { registration: formatRegistration(node.registration), error });
    } finally {
      peer.isBusy = false;
    }
  }
}

function newPeer(firstCounter: number): WatchedPeer {
  return { firstCounter, hasAccepted: false, contactFailedMs: null, isBusy: false, exitCounter: null };
}

/**
 * Whether this node may be the restart of a peer with the same address, as with `--node-id auto`. A peer that has sent a heartbeat
 * since this node started merely shares the address, as behind a load balancer.
 */
function isReplaced({ firstCounter }: WatchedPeer, { counter, stalledMs }: ObservedNode): boolean {
  return counter === firstCounter && stalledMs >= HEARTBEAT_TRUST_MS;
}
