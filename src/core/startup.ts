/**
 * The start of a node: from metadata that is loaded to a WAL of its own that takes appends. Each step needs the one before.
 *
 * ```
 *  register ─▶ its registration is mirrored ─▶ former lives, and all fenced nodes where no other lives, are recovered ─▶ the WAL begins
 * ```
 *
 * - Registering fences the last life of this node: only what is fenced is recovered.
 * - The mirror comes before all that is acknowledged, so that a restore fences this life too.
 * - Former lives come before the WAL: what they wrote may fill the disk, and goes once it is uploaded.
 *
 * Where a step cannot write (full disk, database away) the start is tried again until it can, or the upload within it; what is done
 * already is not done twice. Where the WAL's lock proves that nobody else writes it, reads are served from the replay meanwhile (FAULTS W10).
 */
import { backOffMs } from "../lib/async/backoff.ts";
import { sleep } from "../lib/clock.ts";
import { PicoError } from "../lib/errors.ts";
import type { RegistrationName } from "../lib/identity/registration.ts";
import { START_RETRY_MS_MAX, START_RETRY_MS_MIN } from "../lib/limits.ts";
import { retryLog } from "../lib/telemetry/retry-log.ts";
import { isPassing } from "../lib/transient-error.ts";
import type { Addresses } from "../metadata/commands/command.ts";
import type { NodeUnits } from "./components.ts";
import { replaceLostMarkers } from "./lost-history.ts";
import { FormerLives } from "./previous-incarnations.ts";
import { assertPeersFit, assertStoresFit, registerNode } from "./registration.ts";
import { recoverAllFenced } from "./takeover.ts";

/** `degraded`: reads only, until the start can write. */
export type StartPhase = "starting" | "degraded" | "recovering";

export class NodeStart {
  readonly formerLives: FormerLives;
  readonly #units: NodeUnits;
  readonly #onReadable: (name: RegistrationName) => void;
  #phase: StartPhase = "starting";
  /** The database lacks commands that an operator gives up, and markers in the store still name them. */
  #isHistoryLost = false;

  /** `onReadable` is called with each registration whose streams can be read before the start is over. */
  constructor(units: NodeUnits, onReadable: (name: RegistrationName) => void) {
    this.#units = units;
    this.#onReadable = onReadable;
    this.formerLives = new FormerLives(units, () => this.#serveReads());
  }

  get phase(): StartPhase {
    return this.#phase;
  }

  /**
   * Calls `serve` once the registration's WAL takes appends, in the same turn, and resolves. Rejects where it never will, and
   * when the node stops.
   */
  async run(addresses: Addresses, serve: (self: RegistrationName) => void): Promise<void> {
    const { clock, random, log, stopping } = this.#units;
    const warn = retryLog(log, "the node cannot start yet and tries again; reads may be served meanwhile");
    for (let attempt = 1; ; attempt++) {
      try {
        return await this.#tryOnce(addresses, serve);
      } catch (error) {
        if (!isPassing(error) || stopping.aborted) throw stopping.reason ?? error;
        warn(error);
      }
      await this.#serveReads();
      await sleep(clock, backOffMs(random, attempt, START_RETRY_MS_MIN, START_RETRY_MS_MAX), stopping);
      if (stopping.aborted) throw stopping.reason ?? new PicoError("unavailable", "the node is stopping", { retryAfterSeconds: 1 });
    }
  }

  async #tryOnce(addresses: Addresses, serve: (self: RegistrationName) => void): Promise<void> {
    const { metadata, wal, engine } = this.#units;
    const self = metadata.registration ?? (await this.#register(addresses));
    await assertPeersFit(this.#units);
    if (this.#isHistoryLost) await replaceLostMarkers(this.#units);
    this.#isHistoryLost = false;
    await this.#mirrorRegistration();
    this.#phase = "recovering";
    for (const victim of this.formerLives.names) await this.formerLives.recover(victim, self);
    this.formerLives.letGo();
    await recoverAllFenced(this.#units, self);
    if (wal.kind === "local") await this.#makeRoom();
    await engine.start(self);
    serve(self);
  }

  async #register(addresses: Addresses): Promise<RegistrationName> {
    const lost = await assertStoresFit(this.#units);
    this.#isHistoryLost = lost !== null;
    if (lost !== null) this.#units.log.warn("the database is older than what is stored: --accept-missing gives up what it lacks", { lost });
    return registerNode(this.#units, addresses, this.#isHistoryLost);
  }

  /**
   * Whoever acknowledges anything is known to a restore of the mirror, which fences it and reads its WAL: a process that
   * goes on beside a restored database must not be able to.
   */
  async #mirrorRegistration(): Promise<void> {
    const { mirror, metadata } = this.#units;
    if (mirror === null || (await mirror.cover(metadata.view.appliedIndex))) return;
    throw new PicoError("unavailable", "the registration is not in the mirror of the command log yet", { retryAfterSeconds: 1 });
  }

  /** Files of earlier lives may fill the disk that those of this one need. Not for long: a trim may have to wait for more than the disk. */
  async #makeRoom(): Promise<void> {
    const { clock, log, engine, stopping } = this.#units;
    const trimmed = engine.trimmer.trimNow().catch((error) => {
      log.debug("the WAL of an ended registration could not be removed yet", { error });
    });
    await Promise.race([trimmed, sleep(clock, START_RETRY_MS_MAX, stopping)]);
  }

  /**
   * Replays what earlier lives left, without writing, and answers reads of their streams. This life has written
   * nothing: what it inherited from those that are ended is in data objects.
   */
  async #serveReads(): Promise<void> {
    const { metadata, log, wal } = this.#units;
    if (wal.kind !== "local") return;
    try {
      for (const name of this.formerLives.names) {
        await this.formerLives.inspect(name);
        this.#onReadable(name);
      }
      if (metadata.registration !== null) this.#onReadable(metadata.registration);
      this.#phase = "degraded";
    } catch (error) {
      log.warn("what earlier lives of this node left cannot be read yet", { error });
    }
  }
}
