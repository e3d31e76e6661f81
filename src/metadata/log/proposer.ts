/**
 * Appends this registration's commands to the log, using group commit.
 *
 * Invariants:
 * - At most one batch is in flight. The next batch takes the commands queued meanwhile, up to the limits.
 * - A batch number belongs to one batch with one row id. It is reused only after the database has confirmed that the batch was
 *   not inserted; until then the same insert is retried.
 * - A batch is settled when this node applies its row. The result of an insert settles it only if it shows that the batch is
 *   not in the log. If a confirmed row cannot be read back, it was lost in a database failover and the insert is retried.
 * - Each proposal is settled exactly once, with an outcome or an error.
 *
 * Known limit: a node's own commands get no priority: with 20,000 creates and deletes waiting for a slow database, an upload's
 * commands queue after them or are rejected, and the backlog fills up.
 */

import { fencedError } from "../../domain/identity/fenced-error.ts";
import type { RegistrationName } from "../../domain/identity/registration.ts";
import { COMMANDS_PER_BATCH_MAX, PROPOSAL_RETRY_MAX_MS, PROPOSAL_RETRY_MIN_MS } from "../../domain/limits.ts";
import type { BatchInsert, BatchOutcome, LogRow, SqlStore } from "../../io/sql/sql-store.ts";
import { InvariantError } from "../../lib/assert.ts";
import { backoffMs } from "../../lib/async/backoff.ts";
import type { Clock } from "../../lib/clock.ts";
import { isPicoError, messageOf, PicoError, unavailable } from "../../lib/errors.ts";
import { type Random, randomHex } from "../../lib/random.ts";
import { DurationHistogram } from "../../lib/telemetry/duration-histogram.ts";
import { MIB } from "../../lib/units.ts";
import type { Command, Outcome } from "../commands/command.ts";
import { BATCH_OVERHEAD_BYTES, encodeBatch, encodeCommand } from "../commands/command-format.ts";
import { rejected } from "../commands/outcome.ts";
import type { Proposal } from "./metadata.ts";

/** Maximum payload size of one command batch. */
export const COMMAND_BATCH_BYTES_MAX = 1 * MIB;
/** Maximum number of queued commands. Further proposals fail with `unavailable`. */
export const PROPOSALS_WAITING_MAX = 20_000;
/** A batch with no outcome after this long is overdue: the database is slow or down. */
const PROPOSAL_OVERDUE_MS = 1000;
/** Number of definite insert failures after which a batch's proposals fail with `unavailable`. */
export const PROPOSAL_TRIES_MAX = 3;

export type FenceMark = BatchInsert["fences"][number];

export interface ProposerOptions {
  readonly registration: RegistrationName;
  readonly store: SqlStore;
  readonly clock: Clock;
  readonly random: Random;
  /** Called with a newly inserted row, the id of the preceding row, and the monotonic time at which the insert was sent. */
  readonly onInserted: (row: LogRow, previousRowId: string, sentMs: number) => void;
  /** Called if the row is already in the log but has not been applied yet. */
  readonly onFound: () => void;
  readonly onFatal: (error: unknown) => void;
}

/** The first batch of a registration carries its `register` command. */
const REGISTER_BATCH = 0;

/** Minimum number of withdrawn proposals that justifies a pass over the queue to drop them. */
const WITHDRAWN_SWEEP_MIN = 500;

const ALWAYS = () => true;

interface QueuedProposal {
  readonly encoded: Uint8Array;
  readonly fences: readonly FenceMark[];
  /** Checked when the batch is built. If it returns false, the command is withdrawn. */
  readonly isWanted: () => boolean;
  /** Monotonic time of the proposal. */
  readonly proposedMs: number;
  readonly resolve: (outcome: Outcome) => void;
  readonly reject: (error: PicoError) => void;
  state: "waiting" | "sent" | "withdrawn";
}

interface InFlightBatch {
  readonly insert: BatchInsert;
  readonly members: readonly QueuedProposal[];
  /** Monotonic time of the first insert. */
  readonly sentMs: number;
  /** An earlier attempt may have taken effect, so a later failure is not conclusive. */
  isInDoubt: boolean;
  /** Monotonic time at which the row was confirmed to be in the log, or null if it is not confirmed. */
  foundMs: number | null;
  isSettled: boolean;
  /** Wakes the send loop from its wait or backoff. Called when the batch is settled. */
  endWait: () => void;
}

export class Proposer {
  /** Latency from proposing a command to applying it on this node. */
  readonly durations = new DurationHistogram();
  readonly #options: ProposerOptions;
  #queue: QueuedProposal[] = [];
  #withdrawnCount = 0;
  #flight: InFlightBatch | null = null;
  #nextBatch = 0;
  #isPumping = false;
  #stopError: PicoError | null = null;

  constructor(options: ProposerOptions) {
    this.#options = options;
  }

  /** True from the first insert of a batch until it is settled. */
  get isSending(): boolean {
    return this.#flight !== null;
  }

  /** True if the batch in flight has taken longer than a healthy database would need. */
  get isOverdue(): boolean {
    return this.#flight !== null && this.#options.clock.monotonicMs() - this.#flight.sentMs > PROPOSAL_OVERDUE_MS;
  }

  get waitingCount(): number {
    return this.#queue.length - this.#withdrawnCount;
  }

  /**
   * Queues a command.
   *
   * `fences` lists the registrations that the command fences, each with its last observed heartbeat counter. Such a command
   * gets its own batch, because the database rejects the whole batch if a victim is alive. The exception is `register`, since
   * the rest of its batch cannot succeed without it.
   *
   * A queued command is withdrawn if `isWanted` returns false when its batch is built.
   */
  propose(command: Command, fences: readonly FenceMark[] = [], isWanted: () => boolean = ALWAYS): Proposal {
    const { promise, resolve, reject } = Promise.withResolvers<Outcome>();
    // Avoids an unhandled rejection if the caller ignores the outcome.
    promise.catch(() => undefined);
    const proposedMs = this.#options.clock.monotonicMs();
    const waiting: QueuedProposal = { encoded: encodeCommand(command), fences, isWanted, proposedMs, resolve, reject, state: "waiting" };
    if (this.#stopError !== null) reject(this.#stopError);
    else if (this.waitingCount >= PROPOSALS_WAITING_MAX) {
      reject(unavailable(`the proposal queue is full: ${PROPOSALS_WAITING_MAX} commands are waiting for the database`));
    } else {
      this.#dropWithdrawn();
      this.#queue.push(waiting);
      this.#pump().catch((error) => this.#options.onFatal(error));
    }
    const withdraw = () => this.#withdraw(waiting);
    return {
      outcome: promise,
      get isSent() {
        return waiting.state === "sent";
      },
      withdraw,
    };
  }

  /** Called when this node has applied a row of its own registration. */
  settle(batch: number, rowId: string, outcomes: readonly Outcome[]): void {
    const flight = this.#flight;
    if (flight === null || flight.insert.batch !== batch || flight.insert.rowId !== rowId) return;
    flight.members.forEach((member, position) => {
      const outcome = outcomes[position];
      if (outcome === undefined) member.reject(new PicoError("internal", `batch ${batch} has no outcome ${position}`));
      else member.resolve(outcome);
    });
    const nowMs = this.#options.clock.monotonicMs();
    for (const { proposedMs } of flight.members) this.durations.record(nowMs - proposedMs);
    this.#finishBatch(flight, batch + 1);
  }

  /** Called when this node has applied everything that was in the log at monotonic time `atMs`. */
  noteRead(atMs: number): void {
    const flight = this.#flight;
    if (flight !== null && flight.foundMs !== null && flight.foundMs < atMs) flight.endWait();
  }

  /**
   * Stops accepting proposals and rejects the queued ones with `error`. The batch in flight is rejected with `unknown_outcome`,
   * or with `error` if `isDead` says that it can no longer take effect.
   */
  stop(error: PicoError, isDead: boolean): void {
    if (this.#stopError !== null) return;
    this.#stopError = error;
    const queue = this.#queue;
    this.#queue = [];
    this.#withdrawnCount = 0;
    for (const waiting of queue) waiting.reject(error);
    const flight = this.#flight;
    if (flight === null) return;
    const inFlightError = isDead
      ? error
      : new PicoError("unknown_outcome", "the node stopped before the outcome of the command was known", {}, error);
    for (const member of flight.members) member.reject(inFlightError);
    this.#finishBatch(flight, this.#nextBatch);
  }

  #withdraw(waiting: QueuedProposal): boolean {
    if (waiting.state !== "waiting" || this.#stopError !== null) return waiting.state === "withdrawn";
    waiting.state = "withdrawn";
    this.#withdrawnCount += 1;
    waiting.reject(unavailable("the command was withdrawn before it was sent"));
    return true;
  }

  /** Withdrawn proposals normally leave the queue with the next batch. During a database outage they would accumulate without bound. */
  #dropWithdrawn(): void {
    if (this.#withdrawnCount < WITHDRAWN_SWEEP_MIN || this.#withdrawnCount * 2 < this.#queue.length) return;
    this.#queue = this.#queue.filter((waiting) => waiting.state !== "withdrawn");
    this.#withdrawnCount = 0;
  }

  async #pump(): Promise<void> {
    if (this.#isPumping) return;
    this.#isPumping = true;
    try {
      // Proposals made in the same turn share the first batch.
      await Promise.resolve();
      for (let members = this.#takeMembers(); members.length > 0; members = this.#takeMembers()) {
        await this.#send(this.#startBatch(members));
      }
    } finally {
      this.#isPumping = false;
    }
  }

  #takeMembers(): QueuedProposal[] {
    const members: QueuedProposal[] = [];
    let bytes = BATCH_OVERHEAD_BYTES;
    let taken = 0;
    for (const waiting of this.#queue) {
      if (!waiting.isWanted()) this.#withdraw(waiting);
      if (waiting.state === "withdrawn") {
        taken += 1;
        this.#withdrawnCount -= 1;
        continue;
      }
      const isFull = members.length >= COMMANDS_PER_BATCH_MAX || bytes + waiting.encoded.length > COMMAND_BATCH_BYTES_MAX;
      const followsFence = (members[0]?.fences.length ?? 0) > 0 && this.#nextBatch !== REGISTER_BATCH;
      const isAlone = waiting.fences.length > 0 || followsFence;
      if (members.length > 0 && (isFull || isAlone)) break;
      members.push(waiting);
      bytes += waiting.encoded.length;
      taken += 1;
    }
    this.#queue.splice(0, taken);
    return members;
  }

  #startBatch(members: readonly QueuedProposal[]): InFlightBatch {
    const { registration, random, clock } = this.#options;
    for (const member of members) member.state = "sent";
    const insert: BatchInsert = {
      rowId: randomHex(random, 16),
      proposer: registration,
      batch: this.#nextBatch,
      payload: encodeBatch(members.map((member) => member.encoded)),
      fences: members.flatMap((member) => member.fences),
    };
    const flight: InFlightBatch = {
      insert,
      members,
      sentMs: clock.monotonicMs(),
      isInDoubt: false,
      foundMs: null,
      isSettled: false,
      endWait: () => {},
    };
    this.#flight = flight;
    return flight;
  }

  /** Resolves once the batch is settled: its row was applied, the database definitely rejected it, or the proposer stopped. */
  async #send(flight: InFlightBatch): Promise<void> {
    const { store, clock, random } = this.#options;
    for (let tries = 1; !flight.isSettled; tries++) {
      const sentMs = clock.monotonicMs();
      try {
        const result = await store.insertBatch(flight.insert);
        if (flight.isSettled) return;
        this.#handleInsertResult(flight, result, sentMs);
        flight.isInDoubt = true;
        flight.foundMs = clock.monotonicMs();
        await this.#wait(flight, null);
        flight.foundMs = null;
      } catch (error) {
        if (error instanceof InvariantError || isPicoError(error, "corrupt")) return this.#options.onFatal(error);
        const isCertain = isPicoError(error, "database_failed") || isPicoError(error, "storage_full");
        if (!isCertain) flight.isInDoubt = true;
        if (!flight.isSettled && !flight.isInDoubt && tries >= PROPOSAL_TRIES_MAX) {
          const failure = unavailable(`the database rejected the command: ${messageOf(error)}`, { cause: error });
          for (const member of flight.members) member.reject(failure);
          this.#finishBatch(flight, this.#nextBatch);
          return;
        }
        await this.#wait(flight, backoffMs(random, tries, PROPOSAL_RETRY_MIN_MS, PROPOSAL_RETRY_MAX_MS));
      }
    }
  }

  /** Resolves when the batch is settled, or after `delayMs` if that is sooner. */
  #wait(flight: InFlightBatch, delayMs: number | null): Promise<void> {
    return new Promise((resolve) => {
      if (flight.isSettled) return resolve();
      const timer = delayMs === null ? null : this.#options.clock.schedule(delayMs, resolve);
      flight.endWait = () => {
        timer?.cancel();
        resolve();
      };
    });
  }

  #handleInsertResult(flight: InFlightBatch, result: BatchOutcome, sentMs: number): void {
    const { insert } = flight;
    if (result.inserted) {
      const { rowId, proposer, batch, payload } = insert;
      const row: LogRow = { index: result.index, atMs: result.atMs, rowId, proposer, batch, payload };
      this.#options.onInserted(row, result.previousRowId, sentMs);
    } else if (result.reason === "victim_alive") {
      // Nothing was inserted, so the batch number is still free. A retry of a successful insert would have returned `exists`.
      for (const member of flight.members) member.resolve(rejected("node_alive"));
      this.#finishBatch(flight, this.#nextBatch);
    } else if (result.rowId === insert.rowId) {
      this.#options.onFound();
    } else if (insert.batch === REGISTER_BATCH) {
      // Another process registered this node id and epoch first.
      this.#options.onFound();
      for (const member of flight.members) member.resolve(rejected("epoch_conflict", { lastEpoch: insert.proposer.nodeEpoch }));
      this.#finishBatch(flight, this.#nextBatch);
    } else {
      this.#options.onFatal(fencedError(insert.proposer, null, `another process wrote its command batch ${insert.batch}`));
    }
  }

  #finishBatch(flight: InFlightBatch, nextBatch: number): void {
    this.#flight = null;
    this.#nextBatch = nextBatch;
    flight.isSettled = true;
    flight.endWait();
  }
}
