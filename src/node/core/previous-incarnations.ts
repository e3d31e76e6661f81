/**
 * Recovers this node's previous incarnations that have not ended. Their WALs hold records that were acknowledged but not uploaded.
 * The next incarnation to register recovers those records and inherits the streams. Until it can write, it can serve reads of them.
 *
 * Known limit: with the WAL in a bucket or in Postgres, every start that fails after registering adds 1.5 s to the next successful
 * start.
 */

import { formatRegistration, type RegistrationName, sameRegistration } from "../../domain/identity/registration.ts";
import { HEARTBEAT_POLL_MS, RECOVERY_END_MS, RECOVERY_RETRY_MS, RECOVERY_UNCLAIMED_MS } from "../../domain/limits.ts";
import type { TailState } from "../../engine/records/tail-state.ts";
import { logLostSegments } from "../../engine/recovery/hole-bridge.ts";
import { type RecoveryProgress, SelfRecovery } from "../../engine/recovery/self-recovery.ts";
import { WalDrain } from "../../engine/recovery/wal-drain.ts";
import { sleep } from "../../lib/clock.ts";
import { isPicoError, PicoError } from "../../lib/errors.ts";
import { lastReportedDurableNumber } from "../../metadata/membership/heartbeat-payload.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import { initialTailState } from "../../services/streams/sessions/session-table.ts";
import type { NodeContext } from "./components.ts";
import { sendFenceNotice } from "./fence-notice.ts";
import { lastReportedSegment } from "./takeover.ts";

type PreviousIncarnationsDeps = Pick<
  NodeContext,
  | "clock"
  | "random"
  | "log"
  | "sql"
  | "store"
  | "wal"
  | "incarnationLock"
  | "settings"
  | "budgets"
  | "metadata"
  | "engine"
  | "uploader"
  | "space"
  | "deleteGuard"
  | "stopping"
>;

export class PreviousIncarnations {
  readonly #deps: PreviousIncarnationsDeps;
  readonly #onUploadFailed: () => Promise<void>;
  /** Every recovery that was started, keyed by `formatRegistration`, so that a retry does not replay the same WAL twice. */
  readonly #recoveries = new Map<string, SelfRecovery>();
  #progress: RecoveryProgress | null = null;

  /** `onUploadFailed` is called and awaited when a WAL has been replayed but cannot be uploaded. */
  constructor(deps: PreviousIncarnationsDeps, onUploadFailed: () => Promise<void>) {
    this.#deps = deps;
    this.#onUploadFailed = onUploadFailed;
  }

  /** The most recently reported progress, or null if there was no recovery. */
  get progress(): RecoveryProgress | null {
    return this.#progress;
  }

  /** Oldest first. */
  get names(): readonly RegistrationName[] {
    const { metadata, settings } = this.#deps;
    const names: RegistrationName[] = [];
    for (const { name, state } of metadata.view.registrations()) {
      if (name.nodeId === settings.nodeId && state !== "ended" && !sameRegistration(name, metadata.registration)) names.push(name);
    }
    return names.sort((left, right) => left.nodeEpoch - right.nodeEpoch);
  }

  /** Replays a registration's WAL without writing. Valid only while this process holds the WAL's lock. */
  async inspect(name: RegistrationName): Promise<void> {
    const entry = this.#deps.metadata.view.registration(name);
    await this.#recoveryOf(name).inspect(entry?.fencedNumber ?? entry?.committedNumber ?? 0);
  }

  /** Ends `victim` with `self` as its successor. A peer may be recovering it too; the first to finish wins. */
  async recover(victim: RegistrationName, self: RegistrationName): Promise<void> {
    const { metadata, incarnationLock, settings, sql } = this.#deps;
    // The heartbeat is deleted once the registration has ended.
    const reportedNumber = settings.acceptsMissing === true ? await lastReportedDurableNumber(sql, victim) : 0;
    const isDead = incarnationLock.provesDeathOf(victim.nodeEpoch);
    if (!isDead) sendFenceNotice(this.#deps, victim);
    const endMs = isDead ? 0 : RECOVERY_END_MS;
    const silentSinceMs = isDead ? null : await metadata.heartbeatReader.silentSinceMs(victim);
    metadata.reportRecovering([victim]);
    try {
      await this.#recoveryOf(victim).run(self, endMs, silentSinceMs);
      this.#logLostTail(victim, reportedNumber);
    } catch (error) {
      const isAtHead = await this.#catchUp();
      const hasLostRace = isPicoError(error, "fenced_node") && metadata.view.registration(self)?.state === "live";
      if (hasLostRace) await this.#awaitPeerRecovery(victim);
      const isEnded = metadata.view.registration(victim)?.state === "ended";
      if (!isEnded && hasLostRace) {
        throw new PicoError(
          "unavailable",
          `another node is also recovering ${formatRegistration(victim)}`,
          { retryAfterSeconds: 1 },
          error,
        );
      }
      // A peer that won the race has trimmed the WAL, which looks like corruption.
      if (!isEnded && !isAtHead && isPicoError(error, "corrupt")) {
        throw new PicoError(
          "unavailable",
          `the WAL of ${formatRegistration(victim)} is corrupt or was recovered by another node; cannot determine which until the database responds`,
          { retryAfterSeconds: 1 },
          error,
        );
      }
      if (!isEnded) throw error;
    } finally {
      metadata.reportRecovering([]);
    }
  }

  /**
   * Releases all replayed data once every previous incarnation has ended. Peers may have ended some of them between two attempts
   * and appended to their streams, which makes the data cached here stale.
   */
  release(): void {
    for (const recovery of this.#recoveries.values()) recovery.releaseCache();
    this.#recoveries.clear();
  }

  #logLostTail(victim: RegistrationName, reportedNumber: number): void {
    const { metadata, log } = this.#deps;
    const recoveredNumber = metadata.view.registration(victim)?.committedNumber ?? reportedNumber;
    if (recoveredNumber < reportedNumber) logLostSegments(log, victim, { firstNumber: recoveredNumber + 1, lastNumber: reportedNumber });
  }

  #recoveryOf(victim: RegistrationName): SelfRecovery {
    const key = formatRegistration(victim);
    const known = this.#recoveries.get(key);
    if (known !== undefined) return known;
    const { engine, settings, budgets } = this.#deps;
    const { cache, trimmer } = engine;
    const { backlogBytesMax, recoveryBatchBytes: batchBytes = budgets.recoveryBatchBytes } = settings;
    const reportedNumber = (name: RegistrationName) => lastReportedSegment(name, this.#deps);
    const report = (progress: RecoveryProgress) => {
      this.#progress = progress;
    };
    const limits = { backlogBytesMax, batchBytes, signal: this.#deps.stopping };
    const uploadedTail = async (stream: StreamEntry): Promise<TailState> =>
      (await engine.committedTailState(stream.streamId)) ?? initialTailState(engine, stream);
    const own = { uploadedTail, cache, trimmer, reportedNumber, ...limits, onUploadFailed: this.#onUploadFailed, report };
    const committedTail = (streamId: number) => engine.committedTailState(streamId);
    const drain = new WalDrain({ ...this.#deps, clusterId: settings.clusterId, trimmer, committedTail }, victim);
    const recovery = new SelfRecovery({ ...this.#deps, ...own, drain }, victim);
    this.#recoveries.set(key, recovery);
    return recovery;
  }

  /**
   * Waits for a peer that won the race to recover the registration, because reading the WAL concurrently would slow both nodes
   * down. Resolves when the peer has ended the registration, stops reporting the recovery, or makes no progress for a while.
   */
  async #awaitPeerRecovery(victim: RegistrationName): Promise<void> {
    const { clock, metadata, stopping } = this.#deps;
    metadata.reportRecovering([]);
    let known = metadata.view.registration(victim);
    for (let sinceMs = clock.monotonicMs(); clock.monotonicMs() - sinceMs < RECOVERY_RETRY_MS && !stopping.aborted; ) {
      if (known?.state !== "fenced") return;
      await sleep(clock, HEARTBEAT_POLL_MS, stopping);
      await this.#catchUp();
      const current = metadata.view.registration(victim);
      if (current?.committedNumber !== known.committedNumber) sinceMs = clock.monotonicMs();
      known = current;
      if (clock.monotonicMs() - Math.max(sinceMs, await this.#lastReportedMs(victim)) >= RECOVERY_UNCLAIMED_MS) return;
    }
  }

  /**
   * Returns when a peer's heartbeat last reported that it is recovering the registration, or 0 if none has. Polls the heartbeats
   * itself, because nothing else does until this node is serving.
   */
  async #lastReportedMs(victim: RegistrationName): Promise<number> {
    const { metadata, log } = this.#deps;
    await metadata.heartbeatMonitor?.poll().catch((error) => log.debug("failed to read the heartbeats", { error }));
    return metadata.heartbeatMonitor?.recovery(victim)?.seenMs ?? 0;
  }

  /** Catches up with the command log. Returns false if the database does not respond. */
  async #catchUp(): Promise<boolean> {
    const { metadata, log } = this.#deps;
    try {
      await metadata.catchUp();
      return true;
    } catch (error) {
      log.debug("failed to catch up with the command log", { error });
      return false;
    }
  }
}
