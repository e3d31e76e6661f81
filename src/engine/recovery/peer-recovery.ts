/**
 * Recovers a peer's fenced registration while this node keeps serving. It ends the peer's WAL with a tombstone, uploads
 * the segments below it in batches, and ends the registration with this node as the successor for its streams.
 *
 * It bypasses the log cache, which is reserved for this node's own backlog (`batch-replay.ts`).
 *
 * Recovery can be retried from any point, by any node, even concurrently. The replay always starts at the position of the
 * fence, where the tail states are. The upload starts at the current committed position, and the `end` command is rejected
 * until that position is the WAL's last number. If two nodes race, one has its commit rejected and backs off.
 *
 * Known limit: two concurrent recoveries may hold an estimated 350 MiB.
 */

import { formatRegistration, type RegistrationName } from "../../domain/identity/registration.ts";
import { RECOVERY_END_MS } from "../../domain/limits.ts";
import { sleep } from "../../lib/clock.ts";
import { PicoError } from "../../lib/errors.ts";
import type { Random } from "../../lib/random.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import { MIB } from "../../lib/units.ts";
import type { WalTrimmer } from "../gc/wal-trimmer.ts";
import { stopping } from "../objects/put.ts";
import { ALL_NUMBERS, type WalStore } from "../wal/wal-store.ts";
import { type BatchReplayDeps, replayInBatches } from "./batch-replay.ts";
import { type PrefetchedWal, type TakeoverOptions, takeOverWal } from "./wal-takeover.ts";

/** A larger WAL does not warm the block cache, since that could evict blocks that the successor's own readers need. */
const RECOVERY_WARM_BYTES_MAX = 32 * MIB;

export interface PeerRecoveryDeps extends BatchReplayDeps, Pick<TakeoverOptions, "budgets"> {
  readonly random: Random;
  readonly log: Logger;
  readonly wal: WalStore;
  readonly trimmer: WalTrimmer;
  /** See `TakeoverOptions`. */
  readonly reportedNumber: number | null;
  /** A monotonic time since which the victim has had no new evidence that it is the owner. @default the time of the tombstone */
  readonly silentSinceMs?: number | null;
  /** Called with the streams of a small WAL once it is uploaded, while there is still time to prepare for their clients. */
  readonly warm?: (streamIds: readonly number[]) => void;
}

export interface RecoveryAttempt {
  readonly signal: AbortSignal;
  /** Called for each segment that is read or replayed. */
  readonly onProgress?: () => void;
  /** See `TakeoverOptions`. */
  readonly prefetched?: PrefetchedWal | null;
}

export interface RecoveredWal {
  readonly segments: number;
  readonly bytes: number;
  /** Time to read the WAL and write its tombstone, and time from then until all of it was uploaded. */
  readonly takeoverMs: number;
  readonly uploadMs: number;
}

/**
 * Resolves once the fenced registration has ended. Rejects with `corrupt` if its WAL is corrupt, with store errors as they
 * are, with `fenced_node` if a commit or the `end` command is rejected, and with `unavailable` once `signal` aborts. It
 * can be retried.
 */
export async function recoverPeer(
  deps: PeerRecoveryDeps,
  victim: RegistrationName,
  self: RegistrationName,
  { signal, onProgress = () => {}, prefetched = null }: RecoveryAttempt,
): Promise<RecoveredWal> {
  const { wal: store, clock, random, log, metadata, trimmer, reportedNumber } = deps;
  const position = metadata.view.registration(victim)?.fencedNumber ?? null;
  if (position === null) throw new PicoError("internal", `cannot recover registration ${formatRegistration(victim)}: it is not fenced`);
  const startedMs = clock.monotonicMs();
  const taken = await takeOverWal({
    store,
    clock,
    random,
    log,
    registration: victim,
    position,
    reportedNumber,
    prefetched,
    budgets: deps.budgets,
    takenBy: self,
    signal,
    onScanned: onProgress,
  });
  const tombstoneMs = clock.monotonicMs();
  const { lastNumber, segments, bytes, streamIds } = await replayInBatches(deps, victim, taken, { signal, onReplayed: onProgress });
  const uploadMs = Math.round(clock.monotonicMs() - tombstoneMs);
  if (bytes <= RECOVERY_WARM_BYTES_MAX) deps.warm?.(streamIds);
  await sleep(clock, (deps.silentSinceMs ?? tombstoneMs) + RECOVERY_END_MS - clock.monotonicMs(), signal);
  if (signal.aborted) throw stopping();
  const outcome = await metadata.propose({ type: "end", victim, lastNumber, successor: self }).outcome;
  if (!outcome.applied) {
    throw new PicoError("fenced_node", `the command to end registration ${formatRegistration(victim)} was rejected (${outcome.code})`);
  }
  // The trim keeps the tombstone.
  trimmer.requestTrim(victim, ALL_NUMBERS);
  return { segments, bytes, takeoverMs: Math.round(tombstoneMs - startedMs), uploadMs };
}
