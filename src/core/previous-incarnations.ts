/**
 * Earlier lives of this node that have not ended. What they acknowledged and did not upload is in their WALs, and the next life
 * that is registered recovers it and inherits their streams. Until it can write, what they left can be read.
 */
import { Recovery, type RecoveryProgress } from "../engine/recovery/self-recovery.ts";
import { sleep } from "../lib/clock.ts";
import { isPicoError, PicoError } from "../lib/errors.ts";
import { formatRegistration, type RegistrationName, sameRegistration } from "../lib/identity/registration.ts";
import { HEARTBEAT_LOOK_MS, RECOVERY_END_MS, RECOVERY_RETRY_MS, RECOVERY_UNNAMED_MS } from "../lib/limits.ts";
import type { NodeUnits } from "./components.ts";
import { fenceNoticePoster } from "./fence-notice.ts";
import { RECOVERY_BATCH_BYTES } from "./limits.ts";
import { toldNumberOf } from "./takeover.ts";

export class FormerLives {
  readonly #units: NodeUnits;
  readonly #onUploadFailed: () => Promise<void>;
  /** Of all that were begun, by `formatRegistration`: none replays twice what it holds. */
  readonly #recoveries = new Map<string, Recovery>();
  #progress: RecoveryProgress | null = null;

  /** `onUploadFailed` is called, and waited for, while what a life left is replayed and cannot be uploaded. */
  constructor(units: NodeUnits, onUploadFailed: () => Promise<void>) {
    this.#units = units;
    this.#onUploadFailed = onUploadFailed;
  }

  /** Of the recovery that got on last; null: there was none. */
  get progress(): RecoveryProgress | null {
    return this.#progress;
  }

  /** Oldest first. */
  get names(): readonly RegistrationName[] {
    const { metadata, settings } = this.#units;
    const names: RegistrationName[] = [];
    for (const { name, state } of metadata.view.registrations()) {
      if (name.nodeId === settings.nodeId && state !== "ended" && !sameRegistration(name, metadata.registration)) names.push(name);
    }
    return names.sort((left, right) => left.nodeEpoch - right.nodeEpoch);
  }

  /** Replays what the life left, without writing. Valid only while the lock of its WAL is held. */
  async inspect(name: RegistrationName): Promise<void> {
    const entry = this.#units.metadata.view.registration(name);
    await this.#recoveryOf(name).inspect(entry?.fencedNumber ?? entry?.committedNumber ?? 0);
  }

  /** Ends the life, with `self` as its heir; or another node does, which may be recovering it too: whoever is first. */
  async recover(victim: RegistrationName, self: RegistrationName): Promise<void> {
    const { metadata, lifeLock } = this.#units;
    const endMs = lifeLock.provesDeathOf(victim.nodeEpoch) ? 0 : RECOVERY_END_MS;
    metadata.tellRecovering([victim]);
    try {
      await this.#recoveryOf(victim).run(self, endMs);
    } catch (error) {
      const isAtHead = await this.#catchUp();
      const isFaster = isPicoError(error, "fenced_node") && metadata.view.registration(self)?.state === "live";
      if (isFaster) await this.#leaveToOther(victim);
      const isOver = metadata.view.registration(victim)?.state === "ended";
      if (!isOver && isFaster) {
        throw new PicoError(
          "unavailable",
          `another node is recovering ${formatRegistration(victim)}, too`,
          { retryAfterSeconds: 1 },
          error,
        );
      }
      // Who was faster has trimmed what it ended, which looks like damage.
      if (!isOver && !isAtHead && isPicoError(error, "corrupt")) {
        throw new PicoError(
          "unavailable",
          `the WAL of ${formatRegistration(victim)} is damaged, or another node has recovered it, of which the database cannot tell now`,
          { retryAfterSeconds: 1 },
          error,
        );
      }
      if (!isOver) throw error;
    } finally {
      metadata.tellRecovering([]);
    }
  }

  /**
   * Lets go of all that was replayed, once every former life has ended. Other nodes may have ended some between two tries, and have
   * gone on with their streams: what is cached of those here holds nothing any more.
   */
  letGo(): void {
    for (const recovery of this.#recoveries.values()) recovery.letGo();
    this.#recoveries.clear();
  }

  #recoveryOf(victim: RegistrationName): Recovery {
    const key = formatRegistration(victim);
    const known = this.#recoveries.get(key);
    if (known !== undefined) return known;
    const { engine, settings } = this.#units;
    const { cache, trimmer } = engine;
    const { backlogBytesMax, recoveryBatchBytes: batchBytes = RECOVERY_BATCH_BYTES } = settings;
    const toldNumber = (name: RegistrationName) => toldNumberOf(name, this.#units);
    const report = (progress: RecoveryProgress) => {
      this.#progress = progress;
    };
    const limits = { backlogBytesMax, batchBytes, signal: this.#units.stopping };
    const onOutrun = fenceNoticePoster(this.#units, victim);
    const own = { cache, trimmer, toldNumber, onOutrun, ...limits, onUploadFailed: this.#onUploadFailed, report };
    const recovery = new Recovery({ ...this.#units, ...own }, victim);
    this.#recoveries.set(key, recovery);
    return recovery;
  }

  /**
   * Another node recovers the registration, too, and was faster. Resolves when it has ended it, is not heard of any more, or has
   * not got on for a while: who read the WAL again meanwhile would make both slower.
   */
  async #leaveToOther(victim: RegistrationName): Promise<void> {
    const { clock, metadata, stopping } = this.#units;
    metadata.tellRecovering([]);
    let known = metadata.view.registration(victim);
    for (let sinceMs = clock.monotonicMs(); clock.monotonicMs() - sinceMs < RECOVERY_RETRY_MS && !stopping.aborted; ) {
      if (known?.state !== "fenced") return;
      await sleep(clock, HEARTBEAT_LOOK_MS, stopping);
      await this.#catchUp();
      const current = metadata.view.registration(victim);
      if (current?.committedNumber !== known.committedNumber) sinceMs = clock.monotonicMs();
      known = current;
      if (clock.monotonicMs() - Math.max(sinceMs, await this.#namedMs(victim)) >= RECOVERY_UNNAMED_MS) return;
    }
  }

  /** When another node's heartbeat last said that it recovers the registration; 0: none did. Until this node serves, nothing else looks. */
  async #namedMs(victim: RegistrationName): Promise<number> {
    const { metadata, log } = this.#units;
    await metadata.heartbeatWatch?.look().catch((error) => log.debug("the heartbeats could not be read", { error }));
    return metadata.heartbeatWatch?.recovery(victim)?.seenMs ?? 0;
  }

  /** Brings the view to the head of the log; false where the database does not answer. */
  async #catchUp(): Promise<boolean> {
    const { metadata, log } = this.#units;
    try {
      await metadata.catchUp();
      return true;
    } catch (error) {
      log.debug("the view could not be brought to the head", { error });
      return false;
    }
  }
}
