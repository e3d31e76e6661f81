/**
 * Routes by the metadata view: to the owner that it names, here where nobody owns the stream (it is
 * acquired then) or where the name is unknown (it is looked up again then). A stream on its way to another
 * node is that node's to answer, and it holds what comes early.
 *
 * - Nobody is sent to a node that is not heard of: a `503` says more than an address that does not answer.
 * - Nobody is sent in a circle. The view of the target of a transfer may be behind this one, and it would send a client
 *   back: so the client waits here for a moment, and the target reads the log before it sends anybody away on the word of a
 *   view that is older than that moment.
 */
import type { Clock } from "../lib/clock.ts";
import { RecentMap } from "../lib/collections/lru-map.ts";
import type { RegistrationName } from "../lib/identity/registration.ts";
import { DATABASE_CLOCK_JUMP_MS, OWNER_SILENCE_MS } from "../lib/limits.ts";
import { isTransferPending } from "../metadata/apply/ownership.ts";
import type { Metadata } from "../metadata/log/metadata.ts";
import type { RegistrationEntry, StreamEntry } from "../metadata/state/entries.ts";
import { servesClientsOf } from "./failover-plan.ts";
import { TRANSFER_NOTICE_MS } from "./limits.ts";
import type { OwnerLiveness } from "./owner-liveness.ts";
import type { ListenerKind, Route, Router, RoutingMode } from "./router.ts";
import { TransferWait } from "./transfer-wait.ts";
import { ViewFreshness } from "./view-freshness.ts";

/** The target of a transfer holds requests for the stream this long. */
export const TRANSFER_HOLD_MS = 10_000;
/** Transfers that a node remembers the first sight of. */
const TRANSFERS_SEEN_MAX = 10_000;

const HERE: Route = { kind: "here" };
const RETRY_SECONDS = 1;

export interface ViewRouterParts {
  readonly metadata: Pick<Metadata, "view" | "viewAgeMs" | "catchUp" | "registration" | "databaseNowMs" | "onApplied">;
  readonly clock: Clock;
  readonly nodeId: number;
  readonly mode: RoutingMode;
  /** Whether streams of this registration are served here. */
  readonly isOwn: (registration: RegistrationName) => boolean;
  /** A stream in use here needs no look at the view, unless some stream is on its way to another node. */
  readonly isInUse: (name: string) => boolean;
  readonly liveness: Pick<OwnerLiveness, "silentForMs" | "takesStreams">;
}

export class ViewRouter implements Router {
  readonly #parts: ViewRouterParts;
  readonly #transferWait: TransferWait;
  readonly #freshness: ViewFreshness;
  /** Monotonic time by which the target of a transfer has heard of it, by stream, target and deadline: a stream may go there again. */
  readonly #noticedAtMs = new RecentMap<string, number>(TRANSFERS_SEEN_MAX);

  constructor(parts: ViewRouterParts) {
    this.#parts = parts;
    this.#transferWait = new TransferWait(parts.metadata, parts.clock);
    this.#freshness = new ViewFreshness(parts.metadata, parts.clock);
  }

  route(name: string, listener: ListenerKind): Route | Promise<Route> {
    const route = this.#routeByView(name, listener);
    if (route instanceof Promise || route.kind !== "elsewhere" || this.#freshness.isEnough) return route;
    return this.#freshness.refresh().then(() => this.#routeByView(name, listener));
  }

  #routeByView(name: string, listener: ListenerKind): Route | Promise<Route> {
    const { metadata, isInUse } = this.#parts;
    const { view } = metadata;
    if (view.transferringCount === 0 && isInUse(name)) return HERE;
    const entry = view.streamByName(name);
    if (entry === null) return HERE;
    const target = this.#transferTarget(entry);
    if (target !== null) return this.#routeTransfer(entry, target, listener);
    return isInUse(name) ? HERE : this.#routeToOwner(entry, listener);
  }

  isLost(node: RegistrationName): boolean {
    const registration = this.#parts.metadata.view.registration(node);
    // One that stopped by itself answers what it was asked, and closes its connections behind that.
    if (registration?.state === "ended" && registration.fencedNumber === null) return false;
    return registration?.state !== "live" || this.#isSilent(node);
  }

  #isSilent(node: RegistrationName): boolean {
    return this.#parts.liveness.silentForMs(node) >= OWNER_SILENCE_MS;
  }

  /** The node that the stream is on its way to; null where it is on none, or to one that takes none while the owner has it yet. */
  #transferTarget(entry: StreamEntry): RegistrationEntry | null {
    if (entry.transfer === null) return null;
    const { metadata, isOwn, liveness } = this.#parts;
    const { view } = metadata;
    const owner = view.ownerOf(entry)?.owner.name ?? null;
    // Its end is the owner's word: who took it for over sooner would send clients there, and the owner send them back.
    const doubtMs = owner !== null && isOwn(owner) ? 0 : DATABASE_CLOCK_JUMP_MS;
    if (!isTransferPending(view, entry, metadata.databaseNowMs() - doubtMs)) return null;
    const target = view.currentRegistration(entry.transfer.toNodeId);
    // A target that stops knows it before the owner, which would send back whom it sends there.
    const isTaker = target !== null && (isOwn(target.name) || liveness.takesStreams(target.name));
    if (entry.owner !== null && !isTaker) return null;
    return target;
  }

  #routeTransfer(entry: StreamEntry, target: RegistrationEntry, listener: ListenerKind): Route | Promise<Route> {
    const { clock, isOwn, metadata } = this.#parts;
    const nowMs = clock.monotonicMs();
    if (isOwn(target.name)) {
      if (metadata.view.ownerOf(entry) === null) return HERE;
      return this.#held(entry, listener, nowMs + TRANSFER_HOLD_MS);
    }
    const route = this.#routeTo(entry, target, listener);
    if (route.kind !== "elsewhere") return route;
    const key = `${entry.streamId} ${target.name.nodeEpoch} ${target.name.nodeId} ${entry.transfer?.deadlineMs}`;
    const noticedAtMs = this.#noticedAtMs.get(key) ?? nowMs + TRANSFER_NOTICE_MS;
    this.#noticedAtMs.set(key, noticedAtMs);
    if (nowMs >= noticedAtMs) return route;
    return this.#transferWait.changed(entry.streamId, noticedAtMs - nowMs).then(() => this.route(entry.name, listener));
  }

  /** Until the stream is this node's, or is not on its way here any more. */
  async #held(entry: StreamEntry, listener: ListenerKind, untilMs: number): Promise<Route> {
    const { clock, isOwn, metadata } = this.#parts;
    for (;;) {
      const leftMs = untilMs - clock.monotonicMs();
      // Less than a timer can wait is nothing.
      if (leftMs < 1) return unavailable(`stream ${entry.name} is on its way here from another node`);
      await this.#transferWait.changed(entry.streamId, leftMs);
      const current = metadata.view.streamByName(entry.name);
      const target = current === null ? null : this.#transferTarget(current);
      const isAwaited = current !== null && target !== null && isOwn(target.name) && metadata.view.ownerOf(current) !== null;
      if (!isAwaited) return this.route(entry.name, listener);
    }
  }

  #routeToOwner(entry: StreamEntry, listener: ListenerKind): Route {
    const ownership = this.#parts.metadata.view.ownerOf(entry);
    if (ownership === null) return this.#routeUnowned(entry, listener);
    return this.#parts.isOwn(ownership.owner.name) ? HERE : this.#routeTo(entry, ownership.owner, listener);
  }

  /**
   * Here, unless this node lacks a listener that the last owner had and another node has: its clients could not follow the stream here.
   * The last owner of a released stream is unknown, so its clients may use any listener.
   */
  #routeUnowned(entry: StreamEntry, listener: ListenerKind): Route {
    const { view, registration } = this.#parts.metadata;
    const self = registration === null ? null : view.registration(registration);
    if (self === null) return HERE;
    const last = view.lastOwnerOf(entry);
    for (const other of view.unendedRegistrations()) {
      const isBetter =
        last === null
          ? servesClientsOf(self, other) && !servesClientsOf(other, self)
          : servesClientsOf(last, other) && !servesClientsOf(last, self);
      if (!isBetter || !this.#parts.liveness.takesStreams(other.name)) continue;
      const route = this.#routeTo(entry, other, listener);
      if (route.kind === "elsewhere") return route;
    }
    return HERE;
  }

  #routeTo({ name }: StreamEntry, owner: RegistrationEntry, listener: ListenerKind): Route {
    const { nodeId } = owner.name;
    // Another life of this very node is over, or not begun: a redirect would lead back here.
    if (owner.state !== "live" || nodeId === this.#parts.nodeId) return unavailable(`stream ${name} is in recovery`);
    if (this.#isSilent(owner.name)) return unavailable(`stream ${name} is owned by node ${nodeId}, which is not heard of`);
    const isOwned = `stream ${name} is owned by node ${nodeId}`;
    if (this.#parts.mode === "local") return unavailable(`${isOwned}, and this node neither redirects nor forwards (--routing local)`);
    const address = owner.addresses[listener];
    if (address === null) return unavailable(`${isOwned}, which has no listener of this protocol`);
    if (address === this.#ownAddress(listener)) return unavailable(`${isOwned}, which is advertised under this node's own address`);
    return { kind: "elsewhere", address, node: owner.name };
  }

  #ownAddress(listener: ListenerKind): string | null {
    const { registration, view } = this.#parts.metadata;
    return registration === null ? null : (view.registration(registration)?.addresses[listener] ?? null);
  }
}

function unavailable(reason: string): Route {
  return { kind: "unavailable", retryAfterSeconds: RETRY_SECONDS, reason };
}
