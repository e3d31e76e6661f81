/**
 * Node startup: from loaded metadata to a WAL that accepts appends. Each step depends on the previous one.
 *
 * ```
 *  register ─▶ mirror the registration ─▶ recover previous incarnations (and fenced peers, if none is live) ─▶ start the WAL
 * ```
 *
 * - Registering fences the previous incarnation. Only fenced registrations are recovered.
 * - Registering also raises the log's command version. No node from below the floor is live when the recovery begins (`old-nodes.ts`).
 * - A loss that the operator accepts is announced to the readers, and its remains are kept, before the recovery discards anything.
 * - The registration is mirrored before anything is acknowledged, so that a restore fences this incarnation too.
 * - Previous incarnations are recovered before the WAL starts: their files may fill the disk, and are deleted once uploaded.
 *
 * If a step cannot write (full disk, unreachable database), startup or the upload within it is retried, without repeating finished
 * work. Meanwhile reads are served from the replayed WAL, if its lock proves that no other process is writing to it.
 */

import { formatRegistration, type RegistrationName, sameRegistration } from "../../domain/identity/registration.ts";
import { START_RETRY_MS_MAX, START_RETRY_MS_MIN } from "../../domain/limits.ts";
import { deleteLeftoverObjects } from "../../engine/gc/leftovers.ts";
import { type RetryPolicy, retry } from "../../lib/async/retry.ts";
import { sleep } from "../../lib/clock.ts";
import { PicoError } from "../../lib/errors.ts";
import { OutageLog } from "../../lib/telemetry/outage-log.ts";
import { isTransientError } from "../../lib/transient-error.ts";
import type { Addresses } from "../../metadata/commands/command.ts";
import { postNotice } from "../../metadata/log/notices.ts";
import { hasUnkeptOrphans } from "../../metadata/state/kept-remains.ts";
import { lossNoticeName } from "../../metadata/state/losses.ts";
import { LOSS_WAIT_MS, servesAfterLossAtMs } from "../../services/coordination/history-break.ts";
import { markRun } from "../consistency/copy-marks.ts";
import { keepRemains } from "../consistency/keep-remains.ts";
import type { Obstacle } from "../consistency/obstacles.ts";
import type { NodeContext } from "./components.ts";
import { replaceLostMarkers } from "./lost-history.ts";
import { fenceLateOldNodes, OldNodeWatch } from "./old-nodes.ts";
import { PreviousIncarnations } from "./previous-incarnations.ts";
import { assertPeersFit, isProvenDead, registerNode } from "./registration.ts";
import { checkStart } from "./start-check.ts";
import { recoverAllFenced } from "./takeover.ts";

/** `degraded` means read-only until startup can write. */
export type StartPhase = "starting" | "degraded" | "recovering";

type StartupDeps = Omit<NodeContext, "blockCache">;

export class NodeStartup {
  readonly previousIncarnations: PreviousIncarnations;
  readonly #deps: StartupDeps;
  readonly #onReadable: (name: RegistrationName) => void;
  #phase: StartPhase = "starting";
  #waitingFor = "the checks of the database and the stores";
  #onDegraded = (): void => {};
  /** The operator has accepted the loss of commands, and markers in the store still refer to them. */
  #isHistoryLost = false;
  /** What `--accept-missing` has passed. */
  #accepted: readonly Obstacle[] = [];
  #isLossAnnounced = false;

  /** `onReadable` is called with each registration whose streams can be read before startup finishes. */
  constructor(deps: StartupDeps, onReadable: (name: RegistrationName) => void) {
    this.#deps = deps;
    this.#onReadable = onReadable;
    this.previousIncarnations = new PreviousIncarnations(deps, () => this.#serveReads());
  }

  get phase(): StartPhase {
    return this.#phase;
  }

  /** What the current step needs, for the log. */
  get waitingFor(): string {
    return this.#waitingFor;
  }

  /**
   * Calls `serve` in the same tick in which the WAL starts accepting appends, then resolves. Calls `onDegraded` if reads can be served
   * before that. Rejects on a permanent failure or a stop.
   */
  async run(addresses: Addresses, serve: (self: RegistrationName) => void, onDegraded: () => void): Promise<void> {
    this.#onDegraded = onDegraded;
    const { clock, random, log, space, stopping } = this.#deps;
    const outage = new OutageLog({ log, startMessage: "the node cannot start yet; retrying, and serving reads if possible" });
    const policy: RetryPolicy = {
      clock,
      random,
      signal: stopping,
      delayMs: [START_RETRY_MS_MIN, START_RETRY_MS_MAX],
      isRetryable: isTransientError,
      onRetry: async (error) => {
        outage.failed(error);
        await space.refresh();
        return this.#serveReads();
      },
    };
    await retry(policy, () => this.#tryOnce(addresses, serve)).catch((error: unknown) => {
      throw stopping.reason ?? error;
    });
  }

  async #tryOnce(addresses: Addresses, serve: (self: RegistrationName) => void): Promise<void> {
    const { metadata, wal, engine, space, settings } = this.#deps;
    const self = metadata.registration ?? (await this.#register(addresses));
    this.#waitingFor = "the check that all nodes share the stores";
    await assertPeersFit(this.#deps);
    this.#waitingFor = "the nodes of old releases to be fenced";
    await fenceLateOldNodes(this.#deps);
    this.#waitingFor = "the database to record the accepted loss";
    if (!this.#isLossAnnounced) await this.#announceLoss(self);
    this.#isLossAnnounced = true;
    if (this.#isHistoryLost) {
      await this.#deps.mirror?.discardLostCommands();
      await replaceLostMarkers(this.#deps);
    }
    this.#isHistoryLost = false;
    this.#waitingFor = "the mirror of the command log in the object store";
    await this.#mirrorRegistration();
    this.#phase = "recovering";
    if (space.isLow("objects")) await deleteLeftoverObjects({ ...this.#deps, clusterId: settings.clusterId });
    for (const victim of this.previousIncarnations.names) {
      this.#waitingFor = `the recovery of the WAL of this node's previous run, ${formatRegistration(victim)}`;
      await this.previousIncarnations.recover(victim, self);
    }
    this.previousIncarnations.release();
    this.#waitingFor = "the recovery of the WALs of failed nodes";
    await recoverAllFenced(this.#deps, self);
    this.#waitingFor = "the WAL to accept writes";
    if (wal.kind === "local") await this.#freeDiskSpace();
    await space.refresh();
    await markRun(wal, metadata.view, self);
    await this.#awaitReaders();
    await engine.start(self);
    serve(self);
  }

  async #register(addresses: Addresses): Promise<RegistrationName> {
    // This comes first, because with --accept-missing the other checks write to the stores.
    this.#waitingFor = "the check that no node of an old release is running";
    const oldNodes = new OldNodeWatch(this.#deps, (name) => isProvenDead(name, this.#deps));
    await oldNodes.awaitSilence();
    this.#waitingFor = "the checks of the database and the stores";
    const { metadata, settings } = this.#deps;
    // A backup that lacks some objects must still serve the others, and opening it has already reported the loss.
    this.#accepted = settings.isOpenedBackup === true ? [] : await checkStart(this.#deps, oldNodes);
    this.#isHistoryLost = this.#accepted.some(({ kind }) => kind === "lost_commands");
    const isPreviousLive = metadata.view.currentRegistration(settings.nodeId)?.state === "live";
    this.#waitingFor = isPreviousLive ? "the previous run of this node id to be fenced" : "the database to register this node";
    return registerNode(this.#deps, addresses, oldNodes, this.#isHistoryLost);
  }

  /** This comes before anything is discarded, because a later start would find no sign of the loss. */
  async #announceLoss(self: RegistrationName): Promise<void> {
    const { metadata, settings, ids, log } = this.#deps;
    const post = (notice: string): Promise<void> => postNotice(metadata, notice, ids.take());
    const previous = this.previousIncarnations.names;
    const mayLoseRecords = this.#isHistoryLost || settings.isRestored === true || (settings.acceptsMissing === true && previous.length > 0);
    if (mayLoseRecords) await post(lossNoticeName(self, { hasHoles: this.#accepted.some(({ isHole }) => isHole) }));
    if (this.#accepted.length === 0) return this.#keepOrphansOfOlderLoss(post);
    // The WAL of any node may have records of streams that lost commands have created. Otherwise only this node's oldest run has a WAL,
    // because each later one would have recovered that before starting its own.
    const others = [...metadata.view.unendedRegistrations()].map(({ name }) => name).filter((name) => !sameRegistration(name, self));
    const wals = this.#isHistoryLost ? others : previous.slice(0, 1);
    for (const sentence of await keepRemains(metadata.view, wals, post)) log.warn(sentence);
  }

  /** An older release only advised against deleting them. It has already deleted the WALs. */
  async #keepOrphansOfOlderLoss(post: (notice: string) => Promise<void>): Promise<void> {
    const { metadata, settings, log } = this.#deps;
    if (settings.isOpenedBackup === true || !hasUnkeptOrphans(metadata.view)) return;
    for (const sentence of await keepRemains(metadata.view, [], post)) log.warn(sentence);
  }

  /** The wait is limited, because the notice may come from a clock that was ahead. */
  async #awaitReaders(): Promise<void> {
    const { clock, metadata, stopping } = this.#deps;
    const waitMs = servesAfterLossAtMs(metadata.view) - metadata.databaseNowMs();
    if (waitMs <= 0) return;
    this.#waitingFor = "the readers on all nodes to learn of the accepted loss";
    await sleep(clock, Math.min(waitMs, LOSS_WAIT_MS), stopping);
  }

  /**
   * Every registration that acknowledges appends must be in the mirror, so that a restore fences it and reads its WAL. Otherwise
   * its process could keep acknowledging after the database has been restored.
   */
  async #mirrorRegistration(): Promise<void> {
    const { mirror, metadata } = this.#deps;
    if (mirror === null || (await mirror.cover(metadata.view.appliedIndex))) return;
    throw new PicoError("unavailable", "the registration has not been mirrored yet", { retryAfterSeconds: 1 });
  }

  /**
   * Trims the WALs of previous incarnations, which may fill the disk. The wait is bounded, because a trim can block on more than
   * the disk.
   */
  async #freeDiskSpace(): Promise<void> {
    const { clock, log, engine, stopping } = this.#deps;
    const trimmed = engine.trimmer.trimNow().catch((error) => {
      log.debug("cannot delete the WAL of an ended registration yet", { error });
    });
    await Promise.race([trimmed, sleep(clock, START_RETRY_MS_MAX, stopping)]);
  }

  /**
   * Replays the WALs of previous incarnations without writing, and serves reads of their streams. This incarnation has written
   * nothing yet, and everything that it inherited from ended ones is in data objects.
   */
  async #serveReads(): Promise<void> {
    const { metadata, log, wal } = this.#deps;
    if (wal.kind !== "local") return;
    try {
      for (const name of this.previousIncarnations.names) {
        await this.previousIncarnations.inspect(name);
        this.#onReadable(name);
      }
      if (metadata.registration !== null) this.#onReadable(metadata.registration);
      this.#phase = "degraded";
      this.#onDegraded();
    } catch (error) {
      log.warn("cannot read the WAL of a previous incarnation yet", { error });
    }
  }
}
