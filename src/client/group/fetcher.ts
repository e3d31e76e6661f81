/**
 * Reads a member's units ahead of the loop.
 *
 * - A unit has at most one page that is being read or is waiting, and all units together have at most `readsMax`.
 * - Units get their turn to read, and pages are taken, in FIFO order. A unit with a backlog therefore cannot starve the others.
 * - Units wait at the tail with long polls only if there is a permit for each. Otherwise an idle unit would block a busy one.
 * - For the same reason, there are no long polls while the token is short of connections.
 * - Units without long polls share one request that says which of them to read (`idle-units.ts`).
 * - A busy member pauses briefly between a unit's reads at the tail (`poll-pace.ts`).
 */
import { backoffMs } from "../../lib/async/backoff.ts";
import { Semaphore } from "../../lib/async/semaphore.ts";
import { pause } from "../core/environment.ts";
import { isStreamError, StreamError } from "../core/errors/stream-error.ts";
import { CLIENT_RETRY_MS_MIN } from "../core/limits.ts";
import type { Page } from "../core/stream/stream-handle.ts";
import type { RequestGate, Transport } from "../http/transport.ts";
import type { LiveSource } from "../live/live-reader.ts";
import { ConnectionShare } from "./connection-share.ts";
import type { HeldUnit } from "./held-unit.ts";
import { IdleUnits } from "./idle-units.ts";
import { LongPolls } from "./long-polls.ts";
import type { ConsumerSettings } from "./options.ts";
import { PollPace } from "./poll-pace.ts";
import type { UnitLocation } from "./unit-name.ts";

/** The longest delay after a read that found nothing. A long poll that took this long needs no further delay. */
const POLL_MS_MAX = 1000;
/** A deleted unit fails its reads until the coordinator revokes it. The error is reported only after this many reads. */
const MISSING_READS_MAX = 10;

export interface UnitPage<Item> extends Page<number> {
  readonly records: readonly Item[];
  /** The number of the page's offsets that lie in gaps, if any do. */
  readonly skipped?: number;
}

export type UnitSource<Item> = Pick<LiveSource<number, UnitPage<Item>>, "readPage" | "longPoll">;

export interface FetchedPage<Item> {
  readonly unit: HeldUnit;
  readonly page: UnitPage<Item>;
  /** The number of records before the page that were trimmed unread. */
  readonly skipped: number;
}

export interface FetcherDeps<Item> {
  readonly transport: Transport;
  readonly openUnit: (location: UnitLocation, gate: RequestGate) => UnitSource<Item>;
  readonly onPage: () => void;
  /** Called when a unit has nothing more to read, and its last page has been taken. */
  readonly onDone: () => void;
  readonly onFailure: (error: unknown) => void;
}

/** The state of reading one unit. */
interface Cursor<Item> {
  readonly unit: HeldUnit;
  readonly signal: AbortSignal;
  source: UnitSource<Item>;
  from: number | "start";
  skipped: number;
  isAtTail: boolean;
  hasDelivered: boolean;
}

export class Fetcher<Item> {
  readonly #deps: FetcherDeps<Item>;
  readonly #settings: ConsumerSettings;
  readonly #permits: Semaphore;
  /** The units that have more to read. */
  readonly #reading = new Map<HeldUnit, AbortController>();
  /** In arrival order. `resume` lets the unit read on. */
  readonly #ready = new Map<HeldUnit, { readonly fetched: FetchedPage<Item>; readonly resume: () => void }>();
  readonly #longPolls: LongPolls;
  readonly #connections: ConnectionShare;
  readonly #idleUnits: IdleUnits;
  readonly #pace = new PollPace();

  constructor(deps: FetcherDeps<Item>, settings: ConsumerSettings) {
    this.#deps = deps;
    this.#settings = settings;
    this.#permits = new Semaphore(settings.readsMax);
    this.#longPolls = new LongPolls(deps.transport.seams.clock);
    this.#connections = new ConnectionShare(deps.transport.seams.clock, () => this.#longPolls.endAll());
    this.#idleUnits = new IdleUnits({
      transport: deps.transport,
      connections: this.#connections,
      longPolls: this.#longPolls,
      unitCount: () => this.#reading.size,
      canEachLongPoll: () => this.#canLongPoll(),
      onFailure: deps.onFailure,
    });
  }

  get hasPage(): boolean {
    return this.#ready.size > 0;
  }

  /** True if no unit has more to read. */
  get isDone(): boolean {
    return this.#reading.size === 0;
  }

  /** False after the unit has reached its end, or has been stopped. */
  isReading(unit: HeldUnit): boolean {
    return this.#reading.has(unit);
  }

  start(unit: HeldUnit): void {
    const { openUnit, onDone, onFailure } = this.#deps;
    const stopping = new AbortController();
    const { signal } = stopping;
    this.#reading.set(unit, stopping);
    if (!this.#canLongPoll()) this.#longPolls.endAll();
    const { position, skipped } = unit;
    const source = openUnit(unit, this.#connections);
    this.#read({ unit, signal, source, from: position ?? "start", skipped, isAtTail: false, hasDelivered: false }).then(
      () => {
        this.#reading.delete(unit);
        onDone();
      },
      (error: unknown) => {
        if (!signal.aborted) onFailure(error);
      },
    );
  }

  /** Stops reading the unit, and discards its waiting page. */
  stop(unit: HeldUnit): void {
    this.#reading.get(unit)?.abort();
    this.#reading.delete(unit);
    this.#ready.get(unit)?.resume();
    this.#ready.delete(unit);
  }

  stopAll(): void {
    for (const unit of this.#reading.keys()) this.stop(unit);
    this.#longPolls.endAll();
  }

  /** Removes and returns the page that has waited longest, or null if there is none. */
  take(): FetchedPage<Item> | null {
    const [oldest] = this.#ready.values();
    if (oldest === undefined) return null;
    this.#ready.delete(oldest.fetched.unit);
    oldest.resume();
    return oldest.fetched;
  }

  async #read(cursor: Cursor<Item>): Promise<void> {
    const { transport, openUnit } = this.#deps;
    const { clock, random } = transport.seams;
    const { unit, signal } = cursor;
    const budget = transport.budget(this.#settings.retry);
    let idleReads = 0;
    let missingReads = 0;
    for (;;) {
      const startedMs = clock.monotonicMs();
      try {
        const page = await this.#readInTurn(cursor);
        if (page === null) continue;
        if (page.isEnd || (page.isUpToDate && this.#settings.live === "off")) return;
        this.#pace.noteRecords(page.records.length, clock.monotonicMs());
        budget.reset();
        missingReads = 0;
        idleReads = page.records.length === 0 && page.skipped === undefined ? idleReads + 1 : 0;
      } catch (error) {
        if (!isMissing(error)) await budget.again(error, signal);
        else if (++missingReads >= MISSING_READS_MAX) throw explainMissing(error, cursor);
        else {
          await pause(clock, POLL_MS_MAX, signal);
          cursor.source = openUnit(unit, this.#connections);
        }
        continue;
      }
      const isLongPollOver = cursor.isAtTail && this.#canLongPoll() && clock.monotonicMs() - startedMs >= POLL_MS_MAX;
      if (isLongPollOver) idleReads = 0;
      if (idleReads > 1) await pause(clock, backoffMs(random, idleReads - 1, CLIENT_RETRY_MS_MIN, POLL_MS_MAX), signal);
      const nowMs = clock.monotonicMs();
      const paceMs = startedMs + this.#pace.intervalMs(this.#reading.size, nowMs) - nowMs;
      if (cursor.isAtTail && paceMs > 0) await pause(clock, paceMs, signal);
      if (cursor.isAtTail && !this.#canLongPoll()) await this.#waitWithOthers(cursor);
    }
  }

  /** Reads one page, and holds its permit until the page is taken. Returns null if the caller should try again immediately. */
  async #readInTurn(cursor: Cursor<Item>): Promise<UnitPage<Item> | null> {
    const { unit, signal } = cursor;
    if (!(await this.#permits.acquire(signal))) throw signal.reason;
    try {
      const page = await this.#request(cursor);
      signal.throwIfAborted();
      if (page === null) return null;
      const fetched = { unit, page, skipped: cursor.skipped };
      cursor.from = page.next;
      cursor.skipped = 0;
      cursor.isAtTail = page.isUpToDate;
      // A loop that commits by itself must learn of the end, because the segment's children wait for its commit.
      const isEndNeeded = page.isEnd && cursor.hasDelivered && !this.#settings.autoCommit;
      // A gap must be committed too, or it would count as lag.
      const hasAdvanced = page.records.length > 0 || page.skipped !== undefined;
      if (!hasAdvanced && fetched.skipped === 0 && !isEndNeeded) return page;
      cursor.hasDelivered = true;
      await new Promise<void>((resume) => {
        this.#ready.set(unit, { fetched, resume });
        this.#deps.onPage();
      });
      return page;
    } finally {
      this.#permits.release();
    }
  }

  async #request(cursor: Cursor<Item>): Promise<UnitPage<Item> | null> {
    const { source, from, signal, isAtTail } = cursor;
    cursor.isAtTail = false;
    if (from !== "start" && isAtTail && this.#canLongPoll()) return this.#longPoll(source, from, signal);
    try {
      return await source.readPage(from, signal);
    } catch (error) {
      const start = isStreamError(error, "offset_gone") ? error.facts.start : undefined;
      if (start === undefined || from === "start" || start <= from) throw error;
      cursor.skipped += start - from;
      cursor.from = start;
      return null;
    }
  }

  #canLongPoll(): boolean {
    return this.#reading.size <= this.#settings.readsMax && !this.#connections.isLimited;
  }

  async #waitWithOthers({ unit: { name, segment }, source, from, signal }: Cursor<Item>): Promise<void> {
    if (from !== "start") await this.#idleUnits.wait({ name, segment, from, probe: () => source.readPage("tail", signal) }, signal);
  }

  /** Returns null if the poll fails or is interrupted. The plain read that follows reports any lasting error. */
  async #longPoll(source: UnitSource<Item>, from: number, signal: AbortSignal): Promise<UnitPage<Item> | null> {
    const probe = () => source.readPage("tail", signal);
    try {
      return await this.#longPolls.run((polling) => source.longPoll(from, polling), probe, signal);
    } catch (error) {
      if (isStreamError(error)) return null;
      throw error;
    }
  }
}

function explainMissing(error: unknown, { unit, from }: Cursor<unknown>): unknown {
  if (!isStreamError(error, "bad_request")) return error;
  const message = `failed to read ${unit.unit} from the group's position ${from} (${error.message}); reset the group if that position is wrong`;
  return new StreamError("bad_request", message, { cause: error });
}

/** A read gets `bad_request` if the stream was created again and is shorter. */
function isMissing(error: unknown): boolean {
  return isStreamError(error, "not_found") || isStreamError(error, "gone") || isStreamError(error, "bad_request");
}
