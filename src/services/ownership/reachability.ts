/**
 * Finds the nodes to which no request can be forwarded, as behind a firewall or with a wrong advertised address. Their heartbeats go
 * through the database, so they look healthy, but their streams would get `503` on every other node.
 *
 * A node that forwards requests sends each new peer an empty message until one gets a reply, and reports the results in its heartbeats.
 * A node that learns from these that some peer has failed, and none has ever succeeded, declares itself unreachable. So a node that is
 * cut off from all others does not discredit them. A node that has run alone has had no success yet, so it also ignores newer peers that
 * have reached nobody.
 *
 * Only the first contact counts. Later failures are usually brief, and moving streams for them would add a pause.
 */

import { formatRegistration, type RegistrationName, sameRegistration } from "../../domain/identity/registration.ts";
import { OWNER_SILENCE_MS } from "../../domain/limits.ts";
import type { Clock } from "../../lib/clock.ts";
import { messageOf, unavailable } from "../../lib/errors.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import type { ObservedNode } from "../../metadata/membership/heartbeat-monitor.ts";
import { type ContactReport, REPORTED_CONTACTS_MAX } from "../../metadata/membership/heartbeat-payload.ts";
import type { MetadataLog } from "../../metadata/metadata-log.ts";
import { emptyPeerMessage, type PeerTransport } from "./peer-channel.ts";

const ATTEMPT_TIMEOUT_MS = 3000;
const RETRY_MS = 1000;
/** Failures are reported only after this long, because a new machine's network rules and DNS name may lag behind its start. */
const GRACE_MS = 5000;

export interface ReachabilityDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly metadata: Pick<MetadataLog, "view" | "registration" | "heartbeatMonitor">;
  readonly transport: PeerTransport;
  /** A node that forwards no requests contacts no peer, and takes all of them for reached. */
  readonly isForwarding: boolean;
}

/** Times are monotonic. */
interface Contact {
  readonly firstAttemptMs: number;
  /** Infinite during an attempt, and once the peer is reached. */
  nextAttemptMs: number;
  state: "trying" | "reached" | "failed";
}

export class Reachability {
  /** The live peers that have begun to serve, keyed by `formatRegistration`. */
  readonly #contacts = new Map<string, Contact>();
  #isReachable: boolean | null = null;
  #hasReachedAny = false;

  constructor(private readonly deps: ReachabilityDeps) {}

  hasReached(peer: RegistrationName): boolean {
    return !this.deps.isForwarding || this.#stateOf(peer) === "reached";
  }

  hasFailedToReach(peer: RegistrationName): boolean {
    return this.#stateOf(peer) === "failed";
  }

  /** Whether the node, which may be this one, has declared that no peer reaches it. */
  isUnreachable(name: RegistrationName): boolean {
    const { registration, heartbeatMonitor } = this.deps.metadata;
    if (sameRegistration(name, registration)) return this.#isReachable === false;
    return heartbeatMonitor?.node(name)?.reported.contacts?.isReachable === false;
  }

  /** The ids of the nodes that have tried in vain to reach the node, in ascending order. */
  unreachableFrom(name: RegistrationName): number[] {
    const { registration } = this.deps.metadata;
    const key = formatRegistration(name);
    const peers = this.#responsivePeers().filter(({ reported }) => reported.contacts?.failed.includes(key));
    const nodeIds = peers.map((peer) => peer.registration.nodeId);
    if (registration !== null && this.#stateOf(name) === "failed") nodeIds.push(registration.nodeId);
    return nodeIds.sort((left, right) => left - right);
  }

  /** The number of peers that this node has tried in vain to reach. */
  get failedCount(): number {
    return [...this.#contacts.values()].filter(({ state }) => state === "failed").length;
  }

  /** For this node's heartbeats. */
  get report(): ContactReport | undefined {
    if (!this.deps.isForwarding) return undefined;
    const peers = this.#responsivePeers();
    const unaware = peers.filter(({ reported: { contacts } }) => contacts !== null && contacts.isReachable !== true);
    const failed = this.#list(peers, "failed");
    const isCutOff = failed.length > 0 && !this.#hasReachedAny;
    return { isReachable: this.#isReachable, reached: this.#list(unaware, "reached"), failed, ...(isCutOff && { isCutOff }) };
  }

  /** Call it after each poll of the heartbeats. Starts the attempts that are due, and does not wait for them. */
  check(): void {
    const { clock, metadata, isForwarding } = this.deps;
    const self = metadata.registration;
    if (!isForwarding || self === null) return;
    const liveKeys = new Set(Array.from(metadata.heartbeatMonitor?.nodes() ?? [], (peer) => formatRegistration(peer.registration)));
    for (const key of this.#contacts.keys()) if (!liveKeys.has(key)) this.#contacts.delete(key);

    const nowMs = clock.monotonicMs();
    for (const { registration, reported } of this.#responsivePeers()) {
      if (reported.isServing !== true) continue;
      const key = formatRegistration(registration);
      const contact = this.#contacts.get(key) ?? { firstAttemptMs: nowMs, nextAttemptMs: nowMs, state: "trying" };
      this.#contacts.set(key, contact);
      if (nowMs >= contact.nextAttemptMs) void this.#attempt(self, registration, contact);
    }
    if (this.#isReachable !== true) this.#readPeerReports(self);
  }

  #readPeerReports(self: RegistrationName): void {
    const key = formatRegistration(self);
    if (this.#responsivePeers().some(({ reported }) => reported.contacts?.reached.includes(key))) {
      this.#isReachable = true;
      return;
    }
    const registeredAtMs = (name: RegistrationName): number => this.deps.metadata.view.registration(name)?.registeredAtMs ?? 0;
    const hasFailed = this.#responsivePeers().some(({ registration, reported: { contacts } }) => {
      const isLikelyAtFault = contacts?.isCutOff === true && registeredAtMs(registration) > registeredAtMs(self);
      return !isLikelyAtFault && contacts?.failed.includes(key);
    });
    if (hasFailed && this.#isReachable === null) {
      const message = "no other node can reach this one, so it is given no streams; check --http-address, the firewall and TLS";
      this.deps.log.warn(message, { address: this.#addressOf(self) });
    }
    // Once the peers that failed are gone, this node may be the only one left to take their streams.
    this.#isReachable = hasFailed ? false : null;
  }

  /** Never rejects. */
  async #attempt(self: RegistrationName, peer: RegistrationName, contact: Contact): Promise<void> {
    const { clock, log, transport } = this.deps;
    const address = this.#addressOf(peer);
    const fields = { registration: formatRegistration(peer), address };
    const timeout = new AbortController();
    const timer = clock.schedule(ATTEMPT_TIMEOUT_MS, () => timeout.abort());
    contact.nextAttemptMs = Number.POSITIVE_INFINITY;
    try {
      if (address === null || address === this.#addressOf(self)) throw unavailable("the peer advertises no address of its own");
      await transport.send({ kind: "elsewhere", address, node: peer }, emptyPeerMessage(), timeout.signal);
      if (contact.state === "failed") log.info("reached a peer that was unreachable", fields);
      contact.state = "reached";
      this.#hasReachedAny = true;
    } catch (error) {
      contact.nextAttemptMs = clock.monotonicMs() + RETRY_MS;
      if (contact.state === "failed" || clock.monotonicMs() - contact.firstAttemptMs < GRACE_MS) return;
      contact.state = "failed";
      const message = "cannot reach a peer, so no stream is moved to it; check its --http-address, the firewall and TLS";
      log.warn(message, { ...fields, reason: messageOf(error) });
    } finally {
      timer.cancel();
    }
  }

  /** The address of `--http-address`. A cluster that does not use the second listener may well have left it closed. */
  #addressOf(name: RegistrationName): string | null {
    const addresses = this.deps.metadata.view.registration(name)?.addresses;
    return addresses?.pico ?? addresses?.durableStreams ?? null;
  }

  #list(peers: readonly ObservedNode[], state: Contact["state"]): string[] {
    const names = peers.map(({ registration }) => registration).filter((name) => this.#stateOf(name) === state);
    return names.slice(0, REPORTED_CONTACTS_MAX).map(formatRegistration);
  }

  #stateOf(peer: RegistrationName): Contact["state"] | undefined {
    return this.#contacts.get(formatRegistration(peer))?.state;
  }

  #responsivePeers(): ObservedNode[] {
    return [...(this.deps.metadata.heartbeatMonitor?.nodes() ?? [])].filter(({ stalledMs }) => stalledMs < OWNER_SILENCE_MS);
  }
}
