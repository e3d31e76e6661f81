/**
 * One membership of a group, from a join until the member leaves or is removed.
 *
 * Invariants:
 * - A page is handed to the loop only while its unit is assigned and the session is known to be alive.
 * - A batch whose `signal` has aborted, or whose records were cut short, is never committed beyond what the loop has done.
 * - A revoked unit is released only after the loop has finished its batch and the unit's commits are acknowledged.
 */

import { Deadline } from "../core/async/deadline.ts";
import type { ClientTimer } from "../core/environment.ts";
import { unlessAborted } from "../core/errors/abort.ts";
import { isStreamError, StreamError } from "../core/errors/stream-error.ts";
import type { RequestGate, Transport } from "../http/transport.ts";
import { Committer } from "./committer.ts";
import type { AssignedUnit, Assignment, MemberClaim } from "./documents.ts";
import { type FetchedPage, Fetcher, type UnitSource } from "./fetcher.ts";
import { Heartbeats } from "./heartbeats.ts";
import type { HeldUnit } from "./held-unit.ts";
import type { ConsumerSettings } from "./options.ts";
import { type GroupRoutes, isMembershipLost } from "./routes.ts";
import { UncommittedEnds } from "./uncommitted-ends.ts";
import { parseUnit, type UnitLocation } from "./unit-name.ts";

/** How long a member that stops waits for its last commit. */
const LAST_COMMIT_MS = 15_000;
/** How long it then tries to leave. If that fails, its session expires instead. */
const LEAVE_MS = 5000;

export interface MemberDeps<Item> {
  readonly transport: Transport;
  readonly routes: GroupRoutes;
  readonly openUnit: (location: UnitLocation, gate: RequestGate) => UnitSource<Item>;
}

export interface Joined {
  readonly claim: MemberClaim;
  readonly assignment: Assignment;
  /** The monotonic time at which the join was sent. */
  readonly sentMs: number;
}

/** A page that has been handed to the loop. */
export interface Delivery<Item> extends FetchedPage<Item> {
  /** The position to commit for the whole batch. It is lowered if the loop takes single records, and stops early. */
  end: number;
  /** Exists only if the loop has asked for the batch's signal. */
  loss: AbortController | null;
}

export class Member<Item> {
  readonly #deps: MemberDeps<Item>;
  readonly #settings: ConsumerSettings;
  readonly #claim: MemberClaim;
  readonly #heartbeats: Heartbeats;
  readonly #committer: Committer;
  readonly #fetcher: Fetcher<Item>;
  readonly #uncommittedEnds: UncommittedEnds;
  /** Stops all background work. Its reason says why the membership ended. */
  readonly #ended = new AbortController();
  /** By id, including the revoked units. */
  readonly #held = new Map<number, HeldUnit>();
  readonly #revoked = new Set<HeldUnit>();
  /** The batch that the loop is working on. */
  #current: Delivery<Item> | null = null;
  #leaseTimer: ClientTimer | null = null;
  #isLeaving = false;
  #waiters: (() => void)[] = [];

  readonly #notify = (): void => {
    const waiters = this.#waiters;
    this.#waiters = [];
    for (const wake of waiters) wake();
  };

  readonly #end = (reason: unknown): void => {
    this.#ended.abort(reason);
    this.#fetcher.stopAll();
    this.#uncommittedEnds.forgetAll();
    this.#leaseTimer?.cancel();
    if (this.#current !== null && !this.#isLeaving) this.#current.loss?.abort(lost(this.#current.unit, reason));
    this.#notify();
  };

  /** Starts the background work. The caller must call `leave`. */
  constructor(deps: MemberDeps<Item>, settings: ConsumerSettings, { claim, assignment, sentMs }: Joined) {
    this.#deps = deps;
    this.#settings = settings;
    this.#claim = claim;
    this.#uncommittedEnds = new UncommittedEnds(deps.transport.seams.clock);
    const { signal } = this.#ended;
    const shared = { ...deps, claim, onFailure: this.#end };
    this.#heartbeats = new Heartbeats(
      { ...shared, holding: () => [...this.#held.keys()], onAssignment: (next) => this.#apply(next) },
      settings,
      sentMs,
    );
    this.#committer = new Committer({
      ...shared,
      retry: settings.retry,
      signal,
      onProgress: () => this.#releaseRevoked(),
      onRejected: (unit) => this.#revoke(unit),
    });
    const onDone = () => {
      // The children of a sealed segment wait for its last commit.
      this.#committer.flush();
      this.#notify();
    };
    this.#fetcher = new Fetcher({ ...shared, onPage: this.#notify, onDone }, settings);
    settings.signal?.addEventListener("abort", this.#notify);
    this.#apply(assignment);
    this.#heartbeats.run(assignment.revision, signal).catch(this.#end);
  }

  /** Waits for a page, which the caller must `finish` before it asks again. Returns null if `live` is off and everything is read. */
  async next(): Promise<Delivery<Item> | null> {
    const { signal, live } = this.#settings;
    const fetcher = this.#fetcher;
    const canDeliver = () => fetcher.hasPage && this.#heartbeats.hasLease;
    const isDone = () => live === "off" && fetcher.isDone;
    for (;;) {
      await this.#until(() => canDeliver() || isDone(), signal);
      const fetched = canDeliver() ? fetcher.take() : null;
      if (fetched !== null) {
        this.#current = { ...fetched, end: fetched.page.next, loss: null };
        const isOnlyGap = fetched.page.records.length === 0 && fetched.skipped === 0;
        if (!isOnlyGap || !this.#settings.autoCommit) return this.#current;
        this.finish(this.#current);
        continue;
      }
      if (!isDone()) continue;
      // The last commits may unlock segments, which only a later assignment shows.
      this.#committer.flush();
      await this.#until(() => this.#committer.isIdle, signal);
      this.#heartbeats.checkMembers();
      await this.#until(() => !this.#heartbeats.isRefreshing, signal);
      // The units of a member that has died come to this one, but only after its session timeout.
      await this.#until(() => !this.#heartbeats.hasSilentMembers || !isDone(), signal);
      if (!isDone()) continue;
      this.#uncommittedEnds.checkAll();
      return null;
    }
  }

  /** Called before the loop gets a single record. Returns false if the unit is moving or lost, or the consumer is stopping. */
  async mayContinue(delivery: Delivery<Item>): Promise<boolean> {
    if (delivery !== this.#current) return true;
    const { signal } = this.#settings;
    const mustStop = () => signal?.aborted === true || this.#ended.signal.aborted || this.#revoked.has(delivery.unit);
    while (!mustStop() && !this.#heartbeats.hasLease) await new Promise<void>((wake) => this.#waiters.push(wake));
    return !mustStop();
  }

  /** With `autoCommit`, commits the position in the background. */
  noteDone({ unit, loss }: Delivery<Item>, position: number): void {
    if (this.#settings.autoCommit && loss?.signal.aborted !== true && this.#held.get(unit.id) === unit) this.#committer.add(unit, position);
  }

  /** Returns a signal that aborts if another member may be given the batch while the loop is still working on it. */
  lossSignal(delivery: Delivery<Item>): AbortSignal {
    if (delivery.loss !== null) return delivery.loss.signal;
    delivery.loss = new AbortController();
    if (this.#ended.signal.aborted) delivery.loss.abort(lost(delivery.unit, this.#ended.signal.reason));
    else if (delivery === this.#current) this.#watchLease(delivery);
    return delivery.loss.signal;
  }

  /** A member that is cut off from the coordinator cannot be told that it was removed, so it assumes that when its lease ends. */
  #watchLease(delivery: Delivery<Item>): void {
    const { leaseLeftMs } = this.#heartbeats;
    if (leaseLeftMs > 0) {
      this.#leaseTimer = this.#deps.transport.seams.clock.schedule(Math.ceil(leaseLeftMs), () => this.#watchLease(delivery));
      return;
    }
    // If the member turns out to be in the group still, it reads the unit again from the last commit.
    this.#revoke(delivery.unit);
    delivery.loss?.abort(lost(delivery.unit, new StreamError("transport", "no heartbeat has succeeded for the session timeout")));
    this.#notify();
  }

  finish(delivery: Delivery<Item>): void {
    const { unit } = delivery;
    this.#current = null;
    this.#leaseTimer?.cancel();
    this.noteDone(delivery, delivery.end);
    const needsOwnCommit = delivery.page.isEnd && !this.#settings.autoCommit && !this.#ended.signal.aborted;
    if (needsOwnCommit) this.#uncommittedEnds.watch(unit, delivery.page.next);
    // Releasing the unit discards what was read ahead. If it is still assigned, it is then read again from the last commit.
    if (delivery.end < delivery.page.next && this.#held.get(unit.id) === unit) this.#revoke(unit);
    if (this.#revoked.has(unit) || !this.#fetcher.isReading(unit)) this.#committer.flush();
    this.#releaseRevoked();
  }

  /** Resolves once the position is durable. Throws `conflict` if the member no longer holds the unit. */
  async commit(unit: HeldUnit, position: number, signal: AbortSignal | undefined): Promise<void> {
    const { transport } = this.#deps;
    if (signal?.aborted) throw transport.abortReason(signal, false);
    await unlessAborted(this.#commit(unit, position), signal, (aborted) => transport.abortReason(aborted, true));
  }

  async #commit(unit: HeldUnit, position: number): Promise<void> {
    let cause: unknown;
    if (unit.committed < position && this.#held.get(unit.id) === unit) {
      this.#committer.add(unit, position);
      this.#committer.flush();
      await this.#until(() => unit.committed >= position || !this.#committer.isPending(unit)).catch((error: unknown) => {
        if (!isMembershipLost(error)) throw error;
        cause = error;
      });
    }
    if (unit.committed >= position) return;
    const message = `failed to commit position ${position} of ${unit.unit}: the member no longer holds it; its next holder reads the records again`;
    throw new StreamError("conflict", message, { cause });
  }

  /** Commits the finished batches, and leaves the group. Throws if that commit fails while the member is still in the group. */
  async leave(): Promise<void> {
    const { transport } = this.#deps;
    this.#isLeaving = true;
    this.#settings.signal?.removeEventListener("abort", this.#notify);
    this.#fetcher.stopAll();
    this.#committer.flush();
    const timer = transport.seams.clock.schedule(LAST_COMMIT_MS, () => {
      const message = "timed out waiting for the last commit; the group may deliver the last records again";
      this.#end(new StreamError("transport", message, { isOutcomeUnknown: true, address: transport.origin }));
    });
    try {
      if (!this.#committer.isIdle) await this.#until(() => this.#committer.isIdle);
    } catch (error) {
      if (!isMembershipLost(error)) throw error;
    } finally {
      timer.cancel();
      this.#end(new StreamError("conflict", "the member has left the group"));
      this.#held.clear();
      await this.#sendLeave();
    }
  }

  async #sendLeave(): Promise<void> {
    const { transport, routes } = this.#deps;
    if (isMembershipLost(this.#ended.signal.reason)) return;
    const deadline = new Deadline(transport.seams.clock, undefined);
    deadline.set(LEAVE_MS);
    try {
      await transport.repeat(() => routes.leave(this.#claim, deadline.signal), deadline.signal, this.#settings.retry);
    } catch (error) {
      if (!isStreamError(error) && !deadline.isExpired) throw error;
    } finally {
      deadline.end();
    }
  }

  /** A unit that is assigned again while it is revoked is released first, and starts afresh with the following assignment. */
  #apply({ units }: Assignment): void {
    if (this.#isLeaving) return;
    const assigned = new Set(units.map(({ id }) => id));
    for (const unit of this.#held.values()) if (!assigned.has(unit.id)) this.#revoke(unit);
    for (const unit of units) if (!this.#held.has(unit.id)) this.#acquire(unit);
    this.#releaseRevoked();
  }

  #acquire(assigned: AssignedUnit): void {
    const { names, from } = this.#settings;
    // `from` applies while a topic has no offsets. A new segment gets one now, because retention can remove those of its parents.
    const needsOffset = assigned.position === null && from !== "start";
    const unit = { ...assigned, ...parseUnit(assigned.unit, names), position: needsOffset ? 0 : assigned.position, committed: -1 };
    this.#held.set(unit.id, unit);
    if (needsOffset) this.#committer.add(unit, 0);
    this.#fetcher.start(unit);
  }

  #revoke(unit: HeldUnit): void {
    this.#revoked.add(unit);
    this.#fetcher.stop(unit);
    if (this.#committer.isPending(unit)) this.#committer.flush();
  }

  #releaseRevoked(): void {
    for (const unit of this.#revoked) {
      if (unit === this.#current?.unit || this.#committer.isPending(unit)) continue;
      this.#revoked.delete(unit);
      this.#held.delete(unit.id);
      this.#uncommittedEnds.forget(unit);
      this.#heartbeats.refresh();
    }
    this.#notify();
  }

  /** Throws if the membership ends or `signal` aborts first. */
  async #until(condition: () => boolean, signal?: AbortSignal): Promise<void> {
    for (;;) {
      signal?.throwIfAborted();
      this.#ended.signal.throwIfAborted();
      if (condition()) return;
      await new Promise<void>((wake) => this.#waiters.push(wake));
    }
  }
}

function lost({ unit }: HeldUnit, cause: unknown): StreamError {
  return new StreamError("conflict", `the member has lost ${unit}; its next holder reads the records after the last commit again`, {
    cause,
  });
}
