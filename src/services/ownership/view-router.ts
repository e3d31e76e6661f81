/**
 * Routes requests by the metadata view. A request goes to the stream's owner. It is served here if the stream is unowned (it is
 * then acquired) or unknown (it is then looked up again). Requests for a stream being transferred go to the target, which holds
 * them until it owns the stream.
 *
 * - Clients are never sent to an unresponsive node: a hold (`request-holds.ts`) or a `503` is more useful than a dead address.
 * - Clients are never sent in a loop. The target's view may lag behind this node's, in which case it would send the client
 *   back. The client therefore waits here briefly, and the target reads the log before redirecting if its view is older than
 *   that wait.
 *
 * Known limit: while a WAL's database is unavailable, the error for a create may say that other nodes accept streams even though
 * none does.
 */

import type { RegistrationName } from "../../domain/identity/registration.ts";
import { DATABASE_CLOCK_JUMP_MS, FAILOVER_TIMEOUT_MS_DEFAULT, OWNER_SILENCE_MS } from "../../domain/limits.ts";
import type { Clock } from "../../lib/clock.ts";
import { LruMap } from "../../lib/collections/lru-map.ts";
import { isTransferPending } from "../../metadata/apply/ownership.ts";
import { COMMAND_VERSION } from "../../metadata/commands/features.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import type { RegistrationEntry, StreamEntry } from "../../metadata/state/entries.ts";
import { servesClientsOf } from "./failover-plan.ts";
import type { OwnerLiveness } from "./owner-liveness.ts";
import type { ListenerKind, Route, Router, RouteUnavailable, RoutingMode } from "./router.ts";
import { TRANSFER_NOTICE_MS, TransferWait } from "./transfer-wait.ts";
import { ViewFreshness } from "./view-freshness.ts";

/** How long the target of a transfer holds requests for the stream. */
export const TRANSFER_HOLD_MS = 10_000;
/** Maximum number of transfers whose first-seen time is tracked. */
const TRANSFERS_SEEN_MAX = 10_000;

const HERE: Route = { kind: "here" };
const RETRY_SECONDS = 1;

export interface ViewRouterDeps {
  readonly metadata: Pick<Metadata, "view" | "viewAgeMs" | "catchUp" | "registration" | "databaseNowMs" | "onApplied">;
  readonly clock: Clock;
  readonly nodeId: number;
  readonly mode: RoutingMode;
  /** Whether streams of this registration are served here. */
  readonly isOwn: (registration: RegistrationName) => boolean;
  /** Whether the stream is in use on this node. If so, the view is consulted only while some transfer is pending. */
  readonly isInUse: (name: string) => boolean;
  readonly liveness: Pick<OwnerLiveness, "silentForMs" | "takesStreams" | "isUnreachable">;
}

export class ViewRouter implements Router {
  readonly #deps: ViewRouterDeps;
  readonly #transferWait: TransferWait;
  readonly #freshness: ViewFreshness;
  /** Monotonic time by which each transfer's target knows of it. Keyed by stream, target and deadline, since a move can be repeated. */
  readonly #noticedAtMs = new LruMap<string, number>(TRANSFERS_SEEN_MAX);

  constructor(deps: ViewRouterDeps) {
    this.#deps = deps;
    this.#transferWait = new TransferWait(deps.metadata, deps.clock);
    this.#freshness = new ViewFreshness(deps.metadata, deps.clock);
  }

  route(name: string, listener: ListenerKind): Route | Promise<Route> {
    const route = this.#routeByView(name, listener);
    if (route instanceof Promise || route.kind !== "elsewhere" || this.#freshness.isEnough) return route;
    return this.#freshness.refresh().then(() => this.#routeByView(name, listener));
  }

  #routeByView(name: string, listener: ListenerKind): Route | Promise<Route> {
    const { metadata, isInUse } = this.#deps;
    const { view } = metadata;
    if (view.transferringCount === 0 && isInUse(name)) return HERE;
    const entry = view.streamByName(name);
    if (entry === null) return HERE;
    const target = this.#transferTarget(entry);
    if (target !== null) return this.#routeTransfer(entry, target, listener);
    return isInUse(name) ? HERE : this.#routeToOwner(entry, listener);
  }

  isLost(node: RegistrationName, request?: { readonly hasWrite: boolean }): boolean {
    const registration = this.#deps.metadata.view.registration(node);
    // A node that shut down gracefully finishes its in-flight requests before it closes its connections.
    if (registration?.state === "ended" && registration.fencedNumber === null) return false;
    if (registration?.state !== "live") return true;
    const extraMs = request?.hasWrite === true ? Math.max(0, registration.failoverTimeoutMs - FAILOVER_TIMEOUT_MS_DEFAULT) : 0;
    return this.#deps.liveness.silentForMs(node) >= OWNER_SILENCE_MS + extraMs;
  }

  #isSilent(node: RegistrationName): boolean {
    return this.#deps.liveness.silentForMs(node) >= OWNER_SILENCE_MS;
  }

  /** Returns the transfer's target. Null if no transfer is pending, or if the stream is still owned and the target cannot accept it. */
  #transferTarget(entry: StreamEntry): RegistrationEntry | null {
    if (entry.transfer === null) return null;
    const { metadata, isOwn, liveness } = this.#deps;
    const { view } = metadata;
    const owner = view.ownerOf(entry)?.owner.name ?? null;
    // The owner decides when a transfer has expired. Other nodes allow a margin, or the owner would send their clients back.
    const marginMs = owner !== null && isOwn(owner) ? 0 : DATABASE_CLOCK_JUMP_MS;
    if (!isTransferPending(view, entry, metadata.databaseNowMs() - marginMs)) return null;
    const target = view.currentRegistration(entry.transfer.toNodeId);
    // A target that is shutting down knows it before the owner does. If it redirected to the owner, clients would be sent back.
    const acceptsStreams = target !== null && (isOwn(target.name) || liveness.takesStreams(target.name));
    if (entry.owner !== null && !acceptsStreams) return null;
    return target;
  }

  #routeTransfer(entry: StreamEntry, target: RegistrationEntry, listener: ListenerKind): Route | Promise<Route> {
    const { clock, isOwn, metadata } = this.#deps;
    const nowMs = clock.monotonicMs();
    if (isOwn(target.name)) {
      if (metadata.view.ownerOf(entry) === null) return HERE;
      return this.#hold(entry, listener, nowMs + TRANSFER_HOLD_MS);
    }
    const route = this.#routeTo(entry, target, listener);
    if (route.kind !== "elsewhere") return route;
    const key = `${entry.streamId} ${target.name.nodeEpoch} ${target.name.nodeId} ${entry.transfer?.deadlineMs}`;
    const noticedAtMs = this.#noticedAtMs.get(key) ?? nowMs + TRANSFER_NOTICE_MS;
    this.#noticedAtMs.set(key, noticedAtMs);
    if (nowMs >= noticedAtMs) return route;
    return this.#transferWait.changed(entry.streamId, noticedAtMs - nowMs).then(() => this.route(entry.name, listener));
  }

  /** Holds the request until this node owns the stream or the transfer to this node is no longer pending. */
  async #hold(entry: StreamEntry, listener: ListenerKind, untilMs: number): Promise<Route> {
    const { clock, isOwn, metadata } = this.#deps;
    for (;;) {
      const leftMs = untilMs - clock.monotonicMs();
      // Timers cannot wait for less than a millisecond.
      if (leftMs < 1) return unavailable(`stream ${entry.name} is still being transferred to this node`);
      await this.#transferWait.changed(entry.streamId, leftMs);
      const current = metadata.view.streamByName(entry.name);
      const target = current === null ? null : this.#transferTarget(current);
      const isAwaited = current !== null && target !== null && isOwn(target.name) && metadata.view.ownerOf(current) !== null;
      if (!isAwaited) return this.route(entry.name, listener);
    }
  }

  #routeToOwner(entry: StreamEntry, listener: ListenerKind): Route {
    const ownership = this.#deps.metadata.view.ownerOf(entry);
    if (ownership === null) return this.#routeUnowned(entry, listener);
    return this.#deps.isOwn(ownership.owner.name) ? HERE : this.#routeTo(entry, ownership.owner, listener);
  }

  /**
   * Serves an unowned stream here, unless this node lacks a listener that the last owner had and another node has it; the
   * stream's clients could not follow it here. The last owner of a released stream is unknown, so its clients may use any
   * listener. A node that its peers cannot reach also leaves the stream to one of them.
   */
  #routeUnowned(entry: StreamEntry, listener: ListenerKind): Route {
    const { view, registration } = this.#deps.metadata;
    const self = registration === null ? null : view.registration(registration);
    if (self === null) return HERE;
    const last = view.lastOwnerOf(entry);
    const isUnreachable = this.#deps.liveness.isUnreachable(self.name);
    for (const other of view.unendedRegistrations()) {
      const hasMoreListeners =
        last === null
          ? servesClientsOf(self, other) && !servesClientsOf(other, self)
          : servesClientsOf(last, other) && !servesClientsOf(last, self);
      const isBetter = hasMoreListeners || (isUnreachable && servesClientsOf(last ?? self, other));
      if (!isBetter || !this.#deps.liveness.takesStreams(other.name)) continue;
      const route = this.#routeTo(entry, other, listener);
      if (route.kind === "elsewhere") return route;
    }
    return HERE;
  }

  #routeTo({ name }: StreamEntry, owner: RegistrationEntry, listener: ListenerKind): Route {
    const { nodeId } = owner.name;
    if (owner.state !== "live") return { ...unavailable(`stream ${name} is in recovery`), lostNode: owner.name };
    // The owner is another incarnation of this node, so a redirect would lead back here.
    if (nodeId === this.#deps.nodeId) return unavailable(`stream ${name} is in recovery`);
    const ownedBy = `stream ${name} is owned by node ${nodeId}`;
    if (this.#isSilent(owner.name)) return { ...unavailable(`${ownedBy}, which is not responding`), lostNode: owner.name };
    if (this.#deps.mode === "local") return unavailable(`${ownedBy}, and this node neither redirects nor forwards (--routing local)`);
    const address = owner.addresses[listener];
    if (address === null) return unavailable(`${ownedBy}, which has no listener for this protocol`);
    if (address === this.#ownAddress(listener)) return unavailable(`${ownedBy}, which is advertised under this node's own address`);
    const route = { kind: "elsewhere", address, node: owner.name } as const;
    return owner.commandVersion >= COMMAND_VERSION ? route : { ...route, olderVersion: owner.commandVersion };
  }

  #ownAddress(listener: ListenerKind): string | null {
    const { registration, view } = this.#deps.metadata;
    return registration === null ? null : (view.registration(registration)?.addresses[listener] ?? null);
  }
}

function unavailable(reason: string): RouteUnavailable {
  return { kind: "unavailable", retryAfterSeconds: RETRY_SECONDS, reason };
}
