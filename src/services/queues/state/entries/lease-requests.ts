/**
 * Remembers which receive has made each lease, for receives that have an id. If the response of such a receive is lost, its worker names
 * the id, and the jobs get their attempts back (`core/delivery/lost-requests.ts`). An SQS client repeats the id instead, and gets the same
 * jobs again.
 *
 * All leases of one receive have the same lease id, and no other receive has that id. So a receive is stored as one small row, in the
 * record that has its leases, and the row lists no jobs. An acknowledgement writes nothing here either: a load drops the rows whose lease
 * id no leased entry has any more.
 *
 * A job whose lease has expired is remembered until it is leased again or ends. It looks like any other waiting job, so the row lists it.
 * Until then its failure is in doubt, because its worker may still say that it never had the job. A count of failures must not go down, and
 * a replaced error could not be brought back. So both change only once the doubt is over.
 * A receive is also remembered while one of its cancelled jobs keeps a key busy (`key-locks.ts`).
 *
 * Invariants:
 * - An entry belongs to at most one request, which is the one that has made its latest lease.
 * - The attempt of that lease is still counted.
 */
import { assert } from "../../../../lib/assert.ts";
import type { QueueRecord, Requester, RequestRow } from "../format/record.ts";
import { chunksOf, type RecordPart, type StateTable } from "../format/state-table.ts";
import type { Entry, EntryState } from "./entry.ts";

export interface LeaseRequest {
  readonly leaseId: number;
  readonly requester: Requester;
  /** In the order of delivery. A set would cost a plain job 2 % more, and jobs mostly end in this order, so a search is short. */
  readonly leased: readonly Entry[];
  /** The jobs that wait for their next delivery because this lease has expired. */
  readonly expired: ReadonlySet<Entry>;
}

interface OpenRequest extends LeaseRequest {
  readonly leased: Entry[];
  expired: Set<Entry>;
}

interface LoadedEntries {
  readonly keyLocks: { hasLease(leaseId: number): boolean };
  leased(): Iterable<Entry>;
  find(streamId: number, offset: number): Entry | undefined;
}

/** Most requests have no expired lease, and share this set. It is never changed. */
const NONE_EXPIRED = new Set<Entry>();

export class LeaseRequests implements StateTable {
  readonly #byLeaseId = new Map<number, OpenRequest>();
  /** An id has several requests if a node or a proxy has repeated it. */
  readonly #byId = new Map<string, OpenRequest[]>();
  readonly #byExpiredEntry = new Map<Entry, OpenRequest>();
  /** The lease ids of the rows to write. */
  readonly #changed = new Set<number>();
  /** During a load, the last stored row of each lease id. */
  readonly #loaded = new Map<number, RequestRow>();

  #onFailure: (entry: Entry) => void = () => {};

  constructor(private readonly entries: LoadedEntries) {}

  /** Sets the function that is called when an expired lease that was in doubt turns out to be a failed attempt. */
  onFailure(listener: (entry: Entry) => void): void {
    this.#onFailure = listener;
  }

  /** Whether the entry's lease has expired, and its attempt may still be given back. */
  isFailureInDoubt(entry: Entry): boolean {
    return this.#byExpiredEntry.has(entry);
  }

  get size(): number {
    return this.#byLeaseId.size;
  }

  get hasChanges(): boolean {
    return this.#changed.size > 0;
  }

  all(): Iterable<LeaseRequest> {
    return this.#byLeaseId.values();
  }

  /** The result is a copy, so the caller may end the leases while it goes through them. */
  withId(id: string): LeaseRequest[] {
    return this.#byId.get(id)?.slice() ?? [];
  }

  /** Call it before the record with these new leases is written. */
  add(requester: Requester, leaseId: number, leased: Iterable<Entry>): void {
    this.#insert({ leaseId, requester, leased: [...leased], expired: NONE_EXPIRED });
    this.#changed.add(leaseId);
  }

  /** `EntryTable` calls it before an entry changes to `state`. */
  noteStateChange(entry: Entry, state: EntryState): void {
    if (entry.state === "leased" && state !== "leased") this.#noteLeaseEnd(entry);
    const endsDoubt = state === "leased" || state === "dead" || state === "settled";
    if (this.#byExpiredEntry.size === 0 || !endsDoubt || !this.isFailureInDoubt(entry)) return;
    this.#removeExpired(entry);
    this.#onFailure(entry);
  }

  /** Call it before a lease ends because it has expired. */
  noteExpiry(entry: Entry): void {
    const request = this.#byLeaseId.get(entry.leaseId);
    if (request?.requester.kind !== "worker" || !removeLeased(request, entry)) return;
    this.#addExpired(request, entry);
    this.#changed.add(request.leaseId);
  }

  /** Call it before the entry gets its attempt back. That is stored, so that no later coordinator can return the attempt again. */
  noteRefund(entry: Entry): void {
    if (this.#byLeaseId.has(entry.leaseId)) this.#changed.add(entry.leaseId);
    this.#removeExpired(entry);
  }

  /**
   * Call it when a worker changes the end of a lease. If its receipt is of that very lease, the response has arrived, and no report may
   * release its jobs any more. SQS repeats a receive only while none of its messages has been changed, with whichever receipt.
   */
  noteExtension({ leaseId }: Entry, receiptLeaseId: number): void {
    const request = this.#byLeaseId.get(leaseId);
    if (request !== undefined && (receiptLeaseId === leaseId || request.requester.kind === "sqs")) this.#revoke(request);
  }

  noteKeyReleased(leaseId: number): void {
    const request = this.#byLeaseId.get(leaseId);
    if (request !== undefined) this.#forgetIfEmpty(request);
  }

  #noteLeaseEnd(entry: Entry): void {
    const request = this.#byLeaseId.get(entry.leaseId);
    if (request === undefined) return;
    if (request.requester.kind === "sqs") this.#revoke(request);
    else if (removeLeased(request, entry)) this.#forgetIfEmpty(request);
  }

  #addExpired(request: OpenRequest, entry: Entry): void {
    if (request.expired === NONE_EXPIRED) request.expired = new Set();
    request.expired.add(entry);
    this.#byExpiredEntry.set(entry, request);
  }

  #removeExpired(entry: Entry): void {
    const request = this.#byExpiredEntry.get(entry);
    if (request === undefined) return;
    this.#byExpiredEntry.delete(entry);
    request.expired.delete(entry);
    this.#forgetIfEmpty(request);
  }

  #insert(request: OpenRequest): void {
    assert(!this.#byLeaseId.has(request.leaseId), "each receive has a lease id of its own");
    this.#byLeaseId.set(request.leaseId, request);
    const withSameId = this.#byId.get(request.requester.id);
    if (withSameId === undefined) this.#byId.set(request.requester.id, [request]);
    else withSameId.push(request);
  }

  /** Forgets a request that may still have leases, which a load must therefore be told. */
  #revoke(request: OpenRequest): void {
    for (const entry of request.expired) {
      this.#byExpiredEntry.delete(entry);
      this.#onFailure(entry);
    }
    this.#forget(request);
    this.#changed.add(request.leaseId);
  }

  #forgetIfEmpty(request: OpenRequest): void {
    if (request.leased.length === 0 && request.expired.size === 0 && !this.entries.keyLocks.hasLease(request.leaseId))
      this.#forget(request);
  }

  #forget(request: OpenRequest): void {
    const { id } = request.requester;
    this.#byLeaseId.delete(request.leaseId);
    const withSameId = this.#byId.get(id) ?? [];
    if (withSameId.length > 1) withSameId.splice(withSameId.indexOf(request), 1);
    else this.#byId.delete(id);
  }

  takeChanges(into: RecordPart<"requests">): void {
    into.requests = Array.from(this.#changed, (leaseId) => this.#rowOf(leaseId));
    this.#changed.clear();
  }

  *snapshot(): Generator<QueueRecord> {
    // A request that begins during the snapshot is in the record of its leases.
    for (const leaseIds of chunksOf(Array.from(this.all(), ({ leaseId }) => leaseId)))
      yield { requests: leaseIds.map((leaseId) => this.#rowOf(leaseId)) };
  }

  #rowOf(leaseId: number): RequestRow {
    const request = this.#byLeaseId.get(leaseId);
    return { leaseId, requester: request?.requester ?? null, expired: [...(request?.expired ?? [])] };
  }

  apply({ requests = [] }: QueueRecord): void {
    for (const row of requests) this.#loaded.set(row.leaseId, row);
  }

  finishLoad(): void {
    if (this.#loaded.size === 0) return;
    const leasedByLeaseId = Map.groupBy(this.entries.leased(), ({ leaseId }) => leaseId);
    for (const { leaseId, requester, expired } of this.#loaded.values()) {
      const leased = leasedByLeaseId.get(leaseId) ?? [];
      const waiting = expired
        .flatMap(({ streamId, offset }) => this.entries.find(streamId, offset) ?? [])
        .filter((entry) => entry.leaseId === leaseId && entry.state !== "leased" && entry.state !== "dead");
      if (requester === null || (leased.length + waiting.length === 0 && !this.entries.keyLocks.hasLease(leaseId))) continue;
      // The order of the ranks keeps each key's jobs in order, for a receive that SQS repeats.
      leased.sort((left, right) => left.rank - right.rank);
      const request: OpenRequest = { leaseId, requester, leased, expired: NONE_EXPIRED };
      this.#insert(request);
      for (const entry of waiting) this.#addExpired(request, entry);
    }
    this.#loaded.clear();
  }
}

/** Returns false if the entry is not among the request's leased jobs. */
function removeLeased({ leased }: OpenRequest, entry: Entry): boolean {
  const index = leased.indexOf(entry);
  if (index === 0) leased.shift();
  else if (index > 0) leased.splice(index, 1);
  return index >= 0;
}
