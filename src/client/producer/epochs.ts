/** Chooses epochs for writers that do not store theirs, and reports an epoch that was used twice. */
import { OFFSET_MAX } from "../../domain/limits.ts";
import type { ClientRandom, ClientSeams } from "../core/environment.ts";
import { isStreamError, StreamError } from "../core/errors/stream-error.ts";
import type { ProducerStamp } from "../core/stream/stream-handle.ts";

/** A generated epoch is the current time, in units of 1/1024 ms. */
const EPOCHS_PER_MS = 1024;
/** Maximum jitter added to that time. Writers that share an id must not collide, however many start together. */
const EPOCH_SPREAD_MS = 1;
const SHARED_EPOCH_SPREAD_MS = 60_000;
/** A writer with a shared id raises the epoch by a random step of at most this size. */
const SHARED_EPOCH_STEP_MAX = 2 ** 26;

/** Returns an epoch higher than any generated longer ago than the jitter, unless the clock was set back. */
export function generateEpoch({ clock, random }: ClientSeams, isShared: boolean): number {
  const spreadMs = isShared ? SHARED_EPOCH_SPREAD_MS : EPOCH_SPREAD_MS;
  return Math.floor((clock.nowMs() + random.fraction() * spreadMs) * EPOCHS_PER_MS);
}

/** Returns a higher epoch, or null if there is none. A random step keeps writers that share an id from choosing the same one. */
export function epochAbove(epoch: number, random: ClientRandom, isShared: boolean): number | null {
  const step = isShared ? 1 + Math.floor(random.fraction() * SHARED_EPOCH_STEP_MAX) : 1;
  return epoch + step > OFFSET_MAX ? null : epoch + step;
}

/** Returns true if the request that failed with `error` may have used its stamp, so that a retry must be the same. */
export function mayHaveWritten(error: unknown): boolean {
  return isStreamError(error) && error.isOutcomeUnknown;
}

export function sequenceReusedError({ id, epoch, seq }: ProducerStamp, isOutcomeUnknown: boolean): StreamError {
  const outcome = isOutcomeUnknown
    ? "possibly by this batch if it was resent in transit: check whether its records are stored before you resend them"
    : "so this request changed nothing";
  const message = `sequence ${seq} of epoch ${epoch} of producer ${id} was already used, ${outcome}`;
  return new StreamError("conflict", `${message}; increase the epoch on each start, and give each writer its own id`, { isOutcomeUnknown });
}
