/**
 * Writes one segment to a WAL store, retrying until it is known whose bytes hold the segment number.
 *
 * Retries back off but are unlimited: the first attempt fixes the bytes, so the number cannot be used for anything else. A
 * lost response needs no special handling, because the next create returns `exists` and a read shows whose bytes are
 * stored. A read that finds nothing decides nothing, and corrupt bytes are never attributed to another writer.
 */

import type { RegistrationName } from "../../domain/identity/registration.ts";
import { backoffMs } from "../../lib/async/backoff.ts";
import { equalBytes } from "../../lib/bytes.ts";
import { type Clock, sleep } from "../../lib/clock.ts";
import { isPicoError, PicoError } from "../../lib/errors.ts";
import type { Random } from "../../lib/random.ts";
import { POSTGRES_WAL_RETRY_MS_MAX, WAL_BAD_READS_MAX, WAL_RETRY_MS_MAX, WAL_RETRY_MS_MIN } from "./limits.ts";
import type { WalRepair } from "./repair.ts";
import { decodeSegment, describeSegment } from "./segment-format.ts";
import type { WalStore } from "./wal-store.ts";

export interface SegmentPutOptions {
  readonly store: WalStore;
  readonly registration: RegistrationName;
  readonly clock: Clock;
  readonly random: Random;
  readonly repair?: WalRepair | undefined;
  /** Aborts the retries. */
  readonly signal: AbortSignal;
  /** Called before each retry with the previous attempt's error. */
  readonly onRetry: (error: PicoError) => void;
  /** Resolves once the segment may be retried, or when `signal` aborts. */
  readonly whenNext: Promise<void>;
}

/** Another writer holds the segment number. `takenBy` is null for an ordinary segment, which does not name its writer. */
interface Conflict {
  readonly takenBy: RegistrationName | null;
}

/** What holds a segment number after an attempt. */
type Stored = "ours" | Conflict | "absent" | "corrupt";

/**
 * Returns `ours` once the segment is durable, a `Conflict` if another writer's segment or tombstone holds the number, and
 * `stopped` if the signal aborts first. Throws `corrupt` if the stored bytes are corrupt, and rethrows store errors that
 * are not retryable, such as `durability`.
 */
export async function putSegment(options: SegmentPutOptions, number: number, bytes: Uint8Array): Promise<"ours" | Conflict | "stopped"> {
  const { store, registration, clock, random, signal, whenNext, repair } = options;
  const put = async (): Promise<Stored> => {
    if ((await store.create(registration, number, bytes)) === "created") return "ours";
    return classifyStored(await store.read(registration, number), options, number, bytes);
  };
  let badReads = 0;
  for (let attempt = 1; !signal.aborted; attempt++) {
    let failure: PicoError;
    try {
      const found = await (repair === undefined ? put() : repair.guard(number, bytes, put));
      if (found === "ours" || typeof found === "object") return found;
      if (found === "corrupt" && ++badReads >= WAL_BAD_READS_MAX) {
        const where = describeSegment(registration, number);
        throw new PicoError("corrupt", `${where} reads back corrupt after it was written`, { where, number });
      }
      failure = new PicoError("unknown_outcome", `${describeSegment(registration, number)} exists and reads back ${found}`, { number });
    } catch (error) {
      if (!isRetryable(error)) throw error;
      failure = error;
    }
    options.onRetry(failure);
    await sleep(clock, backoffMs(random, attempt, WAL_RETRY_MS_MIN, retryMsMax(store, failure)), signal);
    await whenNext;
  }
  return "stopped";
}

/** A full database receives the whole segment before it rejects it, and does not recover by itself. */
function retryMsMax({ kind }: WalStore, failure: PicoError): number {
  return kind === "postgres" && failure.code !== "storage_full" ? POSTGRES_WAL_RETRY_MS_MAX : WAL_RETRY_MS_MAX;
}

function classifyStored(stored: Uint8Array | null, { registration }: SegmentPutOptions, number: number, bytes: Uint8Array): Stored {
  if (stored === null) return "absent";
  if (equalBytes(stored, bytes)) return "ours";
  try {
    return { takenBy: decodeSegment(stored, registration, number).tombstoneBy };
  } catch (error) {
    if (isPicoError(error, "corrupt")) return "corrupt";
    throw error;
  }
}

/** Whether the same create may succeed later. */
export function isRetryable(error: unknown): error is PicoError {
  return isPicoError(error, "storage_failed") || isPicoError(error, "storage_full") || isPicoError(error, "unknown_outcome");
}
