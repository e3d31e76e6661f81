/**
 * A lock per node id, stored next to the SQLite file that the node's processes share. Only one process on the host can hold it, so
 * a node that acquires it at startup knows that its predecessor is dead.
 *
 * If the WAL can be taken over, startup continues without the lock, because a paused process also holds it; that process is fenced
 * instead. The lock is then acquired as soon as it is free. A third process may acquire it first, so each holder records its epoch
 * in the locked directory, and the lock proves the death of recorded epochs only.
 *
 * ```
 * <database>.nodes/<node id>/<epoch>.life    the incarnation with that epoch held, or holds, the lock
 * ```
 */

import type { WalDirectory } from "../../io/storage/file/wal-directory.ts";
import type { Clock, Timer } from "../../lib/clock.ts";
import { isPicoError } from "../../lib/errors.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import type { IncarnationLock } from "./incarnation-lock.ts";

/** Interval between attempts to acquire a lock that a replaced process still holds. */
export const NODE_ID_LOCK_RETRY_MS = 1000;

export interface NodeIdLockOptions {
  readonly directory: WalDirectory;
  readonly clock: Clock;
  readonly log: Logger;
  /** If false, startup fails when another process holds the lock. */
  readonly isOptional: boolean;
}

const EPOCH_FILE_SUFFIX = ".life";

export class NodeIdLock implements IncarnationLock {
  readonly #options: NodeIdLockOptions;
  #isHeld = false;
  /** The epochs of the incarnations that held the lock before. */
  #previousEpochs: ReadonlySet<number> = new Set();
  /** The epoch of this process. */
  #epoch: number | null = null;
  #isClosed = false;
  #retry: Timer | null = null;
  #attempt: Promise<void> = Promise.resolve();

  private constructor(options: NodeIdLockOptions) {
    this.#options = options;
  }

  /** Throws `locked` if another process holds the lock and the lock is required. Directory errors are rethrown. */
  static async take(options: NodeIdLockOptions): Promise<NodeIdLock> {
    const lock = new NodeIdLock(options);
    try {
      await options.directory.lock();
      lock.#isHeld = true;
      lock.#previousEpochs = await lock.#readEpochs();
    } catch (error) {
      if (!options.isOptional || !isPicoError(error, "locked")) throw error;
      lock.#retryLater();
    }
    return lock;
  }

  get isHeld(): boolean {
    return this.#isHeld;
  }

  provesDeathOf(nodeEpoch: number): boolean {
    return this.#isHeld && this.#previousEpochs.has(nodeEpoch);
  }

  async recordEpoch(nodeEpoch: number): Promise<void> {
    this.#epoch = nodeEpoch;
    if (this.#isHeld) await this.#writeEpoch(nodeEpoch);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#retry?.cancel();
    await this.#attempt;
    if (this.#isHeld) await this.#options.directory.unlock();
    this.#isHeld = false;
  }

  #retryLater(): void {
    if (this.#isClosed) return;
    this.#retry = this.#options.clock.schedule(NODE_ID_LOCK_RETRY_MS, () => {
      this.#attempt = this.#tryAgain();
    });
  }

  async #tryAgain(): Promise<void> {
    const { directory, log } = this.#options;
    try {
      await directory.lock();
      this.#isHeld = true;
      if (this.#epoch !== null) await this.#writeEpoch(this.#epoch);
      log.info("acquired the node id lock", { directory: directory.path });
    } catch (error) {
      if (!isPicoError(error, "locked")) log.warn("failed to acquire the node id lock", { error });
      this.#retryLater();
    }
  }

  async #readEpochs(): Promise<ReadonlySet<number>> {
    const names = await this.#options.directory.list();
    return new Set(
      names.filter((name) => name.endsWith(EPOCH_FILE_SUFFIX)).map((name) => Number(name.slice(0, -EPOCH_FILE_SUFFIX.length))),
    );
  }

  /** A failure is harmless: the next startup only has to wait for the failover timeout. */
  async #writeEpoch(nodeEpoch: number): Promise<void> {
    const { directory, log } = this.#options;
    try {
      const own = `${nodeEpoch}${EPOCH_FILE_SUFFIX}`;
      const names = await directory.list();
      if (!names.includes(own)) await (await directory.create(own, 0)).close();
      for (const name of names) if (name !== own && name.endsWith(EPOCH_FILE_SUFFIX)) await directory.remove(name);
    } catch (error) {
      log.warn("failed to record the epoch in the node id lock directory", { directory: directory.path, error });
    }
  }
}
