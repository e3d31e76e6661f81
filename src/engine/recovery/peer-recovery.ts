/**
 * Recovery of another node's fenced registration, beside the work of this one: its WAL gets an end, what lies below is
 * uploaded batch by batch as it is read, and the registration is ended, with this node as the heir of its streams.
 *
 * Nothing of it goes into the log cache, which belongs to this node's own backlog (`batch-replay.ts`).
 *
 * Everything can be repeated from any point, by this node or another, also by several at once: the replay always begins
 * at the position of the fence (the tail states are there), the upload at the present committed position, and the end is
 * refused while that is not the last number (DESIGN 6). Of two recoverers one finds its commit refused, and gives way.
 */
import { sleep } from "../../lib/clock.ts";
import { PicoError } from "../../lib/errors.ts";
import { formatRegistration, type RegistrationName } from "../../lib/identity/registration.ts";
import { MIB, RECOVERY_END_MS } from "../../lib/limits.ts";
import type { Random } from "../../lib/random.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import type { WalTrimmer } from "../gc/wal-trimmer.ts";
import { stopping } from "../objects/put.ts";
import { ALL_NUMBERS, type WalStore } from "../wal/wal-store.ts";
import { type BatchReplayComponents, replayInBatches } from "./batch-replay.ts";
import { type EarlySurvey, type TakeoverOptions, takeOverWal } from "./wal-takeover.ts";

/** Of a longer WAL the ends of streams are not read into the block cache: they could push out what the heir's own readers need. */
const RECOVERY_WARM_BYTES_MAX = 32 * MIB;

export interface ForeignRecoveryComponents extends BatchReplayComponents {
  readonly random: Random;
  readonly log: Logger;
  readonly wal: WalStore;
  readonly trimmer: WalTrimmer;
  /** See `TakeoverOptions`. */
  readonly toldNumber: number | null;
  /** See `TakeoverOptions`. */
  readonly onOutrun?: TakeoverOptions["onOutrun"];
  /** Told of the streams of a short WAL once it is uploaded: there is time to prepare for their clients. */
  readonly warm?: (streamIds: readonly number[]) => void;
}

export interface RecoveryAttempt {
  readonly signal: AbortSignal;
  /** Called with each segment that was read or replayed. */
  readonly onProgress?: () => void;
  /** See `TakeoverOptions`. */
  readonly early?: EarlySurvey | null;
}

export interface RecoveredWal {
  readonly segments: number;
  readonly bytes: number;
  /** Until its WAL was read and had an end, and from there until all of it was uploaded. */
  readonly takeoverMs: number;
  readonly uploadMs: number;
}

/**
 * Resolves when the registration, which is fenced, has ended. Rejects with `corrupt` where its WAL is damaged, as the stores
 * do, with `fenced_node` where a commit or the end was refused, and with `unavailable` once `signal` aborts: it may be tried again.
 */
export async function recoverForeign(
  components: ForeignRecoveryComponents,
  victim: RegistrationName,
  self: RegistrationName,
  { signal, onProgress = () => {}, early = null }: RecoveryAttempt,
): Promise<RecoveredWal> {
  const { wal: store, clock, random, log, metadata, trimmer, toldNumber, onOutrun } = components;
  const position = metadata.view.registration(victim)?.fencedNumber ?? null;
  if (position === null) throw new PicoError("internal", `registration ${formatRegistration(victim)} is recovered before it is fenced`);
  const startedMs = clock.monotonicMs();
  const taken = await takeOverWal({
    store,
    clock,
    random,
    log,
    registration: victim,
    position,
    toldNumber,
    early,
    onOutrun,
    takenBy: self,
    signal,
    onSurveyed: onProgress,
  });
  const tombstoneMs = clock.monotonicMs();
  const { lastNumber, segments, bytes, streamIds } = await replayInBatches(components, victim, taken, { signal, onReplayed: onProgress });
  const uploadMs = Math.round(clock.monotonicMs() - tombstoneMs);
  if (bytes <= RECOVERY_WARM_BYTES_MAX) components.warm?.(streamIds);
  await sleep(clock, tombstoneMs + RECOVERY_END_MS - clock.monotonicMs(), signal);
  if (signal.aborted) throw stopping();
  const outcome = await metadata.propose({ type: "end", victim, lastNumber, heir: self }).outcome;
  if (!outcome.applied) {
    throw new PicoError("fenced_node", `the end of registration ${formatRegistration(victim)} was refused (${outcome.code})`);
  }
  // Its tombstone stays.
  trimmer.want(victim, ALL_NUMBERS);
  return { segments, bytes, takeoverMs: Math.round(tombstoneMs - startedMs), uploadMs };
}
