/**
 * Appends open batches in the background, and keeps what became of each until a round has recorded it. An append may outlive its round, and
 * even its batch, so each outcome names the epoch that was sent.
 */

import { AMPLE_BUDGETS, type MemoryBudgets } from "../../domain/memory/memory-budgets.ts";
import type { NewRecord } from "../../engine/records/record.ts";
import type { OpenBatch, OutboxRow, RowVersion } from "../../io/sql/outbox/outbox-database.ts";
import { InvariantError } from "../../lib/assert.ts";
import { type ErrorCode, isPicoError, messageOf } from "../../lib/errors.ts";
import { stampSubject } from "../auth/subject.ts";
import type { ClusterStreams } from "../cluster/cluster-streams.ts";
import { MISSING_KEY } from "../streams/sessions/key-rule.ts";

/** A higher epoch is no relay's. Passing it could take the state's epoch beyond the safe integers, which would stop all streams. */
const EPOCH_MAX = 2 ** 52;
/** The rejections that a repeat would meet again. After any other error, the batch stays open. */
const FINAL_CODES: ReadonlySet<ErrorCode> = new Set(["closed", "bad_request", "conflict", "stale_sequence", "sequence_gap", "fenced"]);

export interface RowRecord {
  readonly row: OutboxRow;
  readonly record: NewRecord;
}

export interface Attempt {
  readonly stream: string;
  readonly batch: OpenBatch;
  /** The batch's rows, without those that the application has deleted or edited. */
  readonly rows: readonly RowRecord[];
  /** Whether an earlier attempt may have stored some of them. */
  readonly isRepeat: boolean;
}

export interface SentRow extends RowVersion {
  readonly hasKey: boolean;
  readonly isOld: boolean;
}

export type AppendEnd =
  | { readonly kind: "stored" }
  /** The stream has seen this later epoch of the producer. */
  | { readonly kind: "fenced"; readonly laterEpoch: number }
  | { readonly kind: "missing" }
  | { readonly kind: "needs_keys"; readonly mayBeStored: boolean }
  | { readonly kind: "rejected"; readonly reason: string; readonly mayBeStored: boolean }
  | { readonly kind: "unavailable"; readonly reason: string };

export interface Outcome {
  readonly stream: string;
  readonly epoch: number;
  readonly rows: readonly SentRow[];
  readonly end: AppendEnd;
}

export interface BatchSenderDeps {
  readonly cluster: Pick<ClusterStreams, "append">;
  /** Called after an outcome has been added. */
  readonly onOutcome: () => void;
  readonly onFatal: (error: unknown) => void;
  /** @default AMPLE_BUDGETS */
  readonly budgets?: MemoryBudgets | undefined;
}

export class BatchSender {
  /** The epoch of each stream's latest attempt, until its outcome is dropped. */
  readonly #epochs = new Map<string, number>();
  readonly #outcomes = new Set<Outcome>();
  #inFlightBytes = 0;

  constructor(private readonly deps: BatchSenderDeps) {}

  /** No further append starts while this is true. */
  get isFull(): boolean {
    return this.#inFlightBytes >= (this.deps.budgets ?? AMPLE_BUDGETS).outboxBytes;
  }

  /** Whether the batch is being appended, or has an outcome that has not been dropped. */
  has(stream: string, { epoch }: OpenBatch): boolean {
    return this.#epochs.get(stream) === epoch;
  }

  /** Resolves when the attempt has its outcome. Never rejects. */
  async send(producer: string, attempt: Attempt): Promise<void> {
    const { stream, batch } = attempt;
    this.#epochs.set(stream, batch.epoch);
    this.#inFlightBytes += batch.sizeBytes;
    const end = await this.#append(producer, attempt);
    this.#inFlightBytes -= batch.sizeBytes;
    const rows = attempt.rows.map(({ row }) => ({ id: row.id, checksum: row.checksum, hasKey: row.key !== null, isOld: row.isOld }));
    this.#outcomes.add({ stream, epoch: batch.epoch, rows, end });
    this.deps.onOutcome();
  }

  /** Ends a batch that must not be appended. */
  reject(stream: string, { epoch, ids, checksums }: OpenBatch, reason: string): void {
    const rows = ids.map((id, at) => ({ id, checksum: checksums[at] ?? 0, hasKey: false, isOld: false }));
    this.#epochs.set(stream, epoch);
    this.#outcomes.add({ stream, epoch, rows, end: { kind: "rejected", reason, mayBeStored: true } });
  }

  get outcomes(): Outcome[] {
    return [...this.#outcomes];
  }

  /** A batch that is still open after this is due for another attempt. */
  drop(outcomes: readonly Outcome[]): void {
    for (const outcome of outcomes) {
      this.#outcomes.delete(outcome);
      if (this.#epochs.get(outcome.stream) === outcome.epoch) this.#epochs.delete(outcome.stream);
    }
  }

  async #append(producer: string, { stream, batch, rows, isRepeat }: Attempt): Promise<AppendEnd> {
    if (rows.length === 0) return { kind: "stored" };
    const records = rows.map(({ record }) => record);
    // A stream keeps the producers whose ids begin with `pico-` for longest.
    const stamp = { id: `pico-outbox-${producer}`, epoch: batch.epoch, partitionCount: batch.partitions ?? undefined };
    try {
      await this.deps.cluster.append(stream, stampSubject(records, null), stamp);
      return { kind: "stored" };
    } catch (error) {
      if (error instanceof InvariantError) this.deps.onFatal(error);
      return endOf(error, isRepeat);
    }
  }
}

function endOf(error: unknown, isRepeat: boolean): AppendEnd {
  if (isPicoError(error, "not_found") || isPicoError(error, "gone")) return { kind: "missing" };
  if (!isPicoError(error) || !FINAL_CODES.has(error.code)) return { kind: "unavailable", reason: messageOf(error) };
  const laterEpoch = Number(error.details.producerEpoch);
  if (error.code === "fenced" && laterEpoch < EPOCH_MAX) return { kind: "fenced", laterEpoch };
  const mayBeStored = isRepeat || error.details.isPartial === true;
  return error.details.what === MISSING_KEY
    ? { kind: "needs_keys", mayBeStored }
    : { kind: "rejected", reason: error.message, mayBeStored };
}
