/**
 * Finds the messages that takers wait for in a queue's backlog (`state/entries/takers.ts`).
 *
 * While few jobs wait, the cursor simply follows the source (`delivery/source-follower.ts`). It cannot run through a large backlog, because
 * each job that it passes takes an entry. So this class scans the source beyond the cursor, and ingests only the first unread job of each
 * taker's key. That record gets the override `skip`, so that the cursor makes no second job of it. One scan serves all takers. Those that
 * begin to wait after it has passed their messages find them in an index (`key-index.ts`).
 *
 * A taker is postponed if the index has a gap, or if its message cannot be ingested now. The scan then starts again after a pause.
 *
 * Invariants:
 * - A job is ingested ahead of the cursor only if no earlier job of its key is unread, so each key keeps its order.
 * - If a taker lacks a message, and is neither unsearched nor postponed, then the scan has passed no unread job of its key.
 * - One pass runs at a time. A pass searches the index for the unsearched takers, and scans each stream to its tail.
 */
import type { StoredRecord } from "../../../../engine/records/record.ts";
import { mapConcurrently } from "../../../../lib/async/map-concurrently.ts";
import { settlesWithin, sleep } from "../../../../lib/clock.ts";
import { PicoError } from "../../../../lib/errors.ts";
import { MIB } from "../../../../lib/units.ts";
import type { SourcePage } from "../../../cluster/cluster-streams.ts";
import { unitsOf } from "../../../cluster/units.ts";
import type { ReadPart } from "../../../topics/segments/messages.ts";
import { jobIdOf, uniqueNameOf } from "../../definitions/record-headers.ts";
import type { Entry, Position } from "../../state/entries/entry.ts";
import { keyHashOf } from "../../state/entries/key-slots.ts";
import { OVERRIDES_MAX } from "../../state/entries/offset-overrides.ts";
import { hasRoomForMessage } from "../capacity.ts";
import type { QueueContext } from "../context.ts";
import { NEVER } from "../task.ts";
import type { BacklogDuplicates } from "./backlog-duplicates.ts";
import { KeyIndex } from "./key-index.ts";
import { ingestSent } from "./new-jobs.ts";

const PAGE_RECORDS = 1000;
const PAGE_BYTES = MIB;
/** The takers whose messages are read together, between two turns of the event loop. */
const SEARCHES_PER_STEP = 32;
/** Duplicates may use the overrides of a stream until half are taken (`backlog-duplicates.ts`), so this leaves them some. */
const MESSAGE_OVERRIDES_MAX = OVERRIDES_MAX * 0.4;
/** How long `isNextKnown` waits for a pass, which then goes on in the background. */
const PASS_WAIT_MS = 1000;
/** The pause after a pass that has failed, and the least one before the scan starts again. */
const RETRY_MS = 1000;
/** The pause before the scan starts again, as a multiple of the time that it took. */
const RESCAN_PAUSE_FACTOR = 4;
/** The pause after a long poll that has brought nothing. */
const POLL_PAUSE_MS = 250;

/** What the finder needs from `Intake`. */
interface Source {
  readonly duplicates: BacklogDuplicates;
  /** Whether other jobs must be ingested before any more of the source. */
  readonly isSourcePaused: boolean;
  followView(): void;
  longPoll(parts: readonly ReadPart[]): Promise<boolean>;
}

interface Pass {
  readonly number: number;
  readonly startedAtMs: number;
}

export class MessageFinder {
  readonly index: KeyIndex;
  readonly #postponed = new Set<Entry>();
  /** The streams at which a long poll waits, and those that have been scanned to their final ends. */
  readonly #polledIds = new Set<number>();
  readonly #finalIds = new Set<number>();
  /** The pass in progress, and the one that callers wait for who have arrived during it. Neither rejects. */
  #running: Promise<void> | null = null;
  #following: Promise<void> | null = null;
  #passCount = 0;
  /** The latest pass that has reached the tails of all streams. */
  #lastComplete: Pass | null = null;
  /** The monotonic times before which no failed pass is repeated, and before which the scan does not start again. */
  #retryAtMs = 0;
  #rescanAtMs = 0;
  /** The part of a pass that may be holding records. */
  #step: Promise<unknown> | null = null;

  constructor(
    private readonly context: QueueContext,
    private readonly source: Source,
  ) {
    this.index = new KeyIndex(context);
  }

  /** Where the scan would read next. */
  get positions(): readonly ReadPart[] {
    const { state, view } = this.context;
    if (state.entries.takers.count === 0) return [];
    this.source.followView();
    const positions = new Map(Array.from(state.cursors.keys(), (streamId) => [streamId, { position: this.index.positionOf(streamId) }]));
    return unitsOf(view, state.config.settings.source, positions)
      .filter(({ entry, blockedBy }) => blockedBy.length === 0 && !this.#finalIds.has(entry.streamId))
      .map(({ entry: { streamId } }) => ({ streamId, from: this.index.positionOf(streamId) }));
  }

  /**
   * Whether the taker's message has an entry, or else no job of its key that was sent by `untilMs` is unread. It reads for a short time to
   * find out, so look for that entry only afterwards.
   */
  async isNextKnown(taker: Entry, untilMs: number): Promise<boolean> {
    const earlierPassCount = this.#passCount;
    const isKnown = (): boolean => {
      if (this.context.state.entries.takers.messageOf(taker) !== null) return true;
      const pass = this.#lastComplete;
      return pass !== null && (pass.number > earlierPassCount || pass.startedAtMs > untilMs) && this.#isUpToScan(taker);
    };
    if (!isKnown()) await settlesWithin(this.context.clock, this.#joinPass(), PASS_WAIT_MS);
    return isKnown();
  }

  /**
   * Starts the passes and long polls that are needed now. Returns after how many milliseconds to call it again. If `isCursorFollowing`,
   * new jobs are ingested anyway.
   */
  react(isCursorFollowing: boolean): number {
    const { state, cluster, clock, inBackground } = this.context;
    const { takers } = state.entries;
    if (takers.count === 0 || this.#running !== null) return NEVER;
    // The usual case: the scan has passed nothing that is unread, so there is nothing to search.
    if (!this.index.isAhead) {
      takers.unsearched.clear();
      this.#postponed.clear();
    }
    const isRescanNeeded = this.#postponed.size > 0;
    if (isCursorFollowing && takers.unsearched.size === 0 && !isRescanNeeded) return NEVER;
    const nowMs = clock.monotonicMs();
    if (nowMs < this.#retryAtMs) return this.#retryAtMs - nowMs;
    if (takers.unsearched.size > 0 || this.#isRescanDue) void this.#joinPass();
    else if (!isCursorFollowing) {
      const parts = this.positions.filter(({ streamId }) => !this.#polledIds.has(streamId));
      for (const group of cluster.byOwner(parts)) inBackground(this.#poll(group));
    }
    return isRescanNeeded && this.#running === null ? this.#rescanAtMs - nowMs : NEVER;
  }

  /** Whether the part's records are the next for a scan that is ahead of the cursor, and no pass is in progress. */
  mayScanAhead({ streamId, from }: ReadPart): boolean {
    if (this.#running !== null || this.context.state.hasUndecidedLosses || !this.index.isAhead) return false;
    return this.positions.some((part) => part.streamId === streamId && part.from === from) && !this.source.isSourcePaused;
  }

  /** Scans consecutive records that are not durable yet (`early-intake.ts`). Call it only if `mayScanAhead`. */
  scanAhead({ streamId, from }: ReadPart, records: readonly StoredRecord[]): void {
    const messages = records.filter((record) => this.#findTakerOf(record) !== null);
    // Such messages need a read before they can be ingested, so they are left to a pass.
    if (messages.some(mayBeDuplicate) || this.context.idReview.isNeeded(messages)) return;
    this.context.records.noteSizes(messages);
    for (const record of messages) this.#ingestIfAwaited(streamId, record);
    this.index.add(streamId, records, from + records.length);
  }

  /** Forgets what is of no more use. */
  keepUp(): void {
    const { takers } = this.context.state.entries;
    this.index.prune();
    for (const taker of this.#postponed) if (!takers.lacksMessage(taker)) this.#postponed.delete(taker);
  }

  /** Resolves once the records that are being read now have been ingested or passed over. */
  async whenReadsEnd(): Promise<void> {
    await Promise.allSettled([this.#step]);
  }

  get #isRescanDue(): boolean {
    return this.#postponed.size > 0 && this.context.clock.monotonicMs() >= this.#rescanAtMs;
  }

  /** Whether the taker is certain to have no message that the scan has passed. */
  #isUpToScan(taker: Entry): boolean {
    return !this.context.state.entries.takers.unsearched.has(taker) && !this.#postponed.has(taker);
  }

  /** Waits until one of the streams grows, and then runs a pass. */
  async #poll(parts: readonly ReadPart[]): Promise<void> {
    const { state, clock, work, ended, react } = this.context;
    for (const { streamId } of parts) this.#polledIds.add(streamId);
    try {
      await Promise.allSettled([this.source.longPoll(parts)]);
      if (state.entries.takers.count === 0) return;
      await this.#joinPass();
      const hasMoved = parts.some(({ streamId, from }) => this.index.positionOf(streamId) !== from);
      if (!hasMoved) await work.except(sleep(clock, POLL_PAUSE_MS, ended));
    } finally {
      for (const { streamId } of parts) this.#polledIds.delete(streamId);
    }
    react();
  }

  /** Resolves after a pass that began after this call. */
  #joinPass(): Promise<void> {
    if (this.#running !== null) {
      this.#following ??= this.#running.then(() => {
        this.#following = null;
        return this.#running ?? this.#joinPass();
      });
      return this.#following;
    }
    // The caller may be in the middle of a change of the state, so the pass does not begin at once.
    const pass = Promise.resolve().then(() => this.#runPass());
    this.context.inBackground(pass);
    this.#running = Promise.allSettled([pass]).then(([outcome]) => {
      const hasFailed = outcome.status === "rejected" || !outcome.value;
      this.#retryAtMs = hasFailed ? this.context.clock.monotonicMs() + RETRY_MS : 0;
      this.#running = null;
      this.context.react();
    });
    return this.#running;
  }

  /** Returns false if it must be repeated, because the source is paused or a stream cannot be read. */
  async #runPass(): Promise<boolean> {
    const { clock, state, cluster, ended, nowMs, react, write } = this.context;
    const { takers } = state.entries;
    const pass = { number: ++this.#passCount, startedAtMs: nowMs() };
    const startedMs = clock.monotonicMs();
    if (this.#isRescanDue) this.#forgetScan();
    const isFromCursors = !this.index.isAhead;
    // The streams that need no further read in this pass, and whether each has been scanned to its tail.
    const outcomes = new Map<number, boolean>();
    // Takers may begin to wait all the time. The next pass has the later ones, or this one might never end.
    for (let searchesLeft = takers.unsearched.size; ; searchesLeft -= SEARCHES_PER_STEP) {
      if (ended.aborted || takers.count === 0) return true;
      const parts = this.positions.filter((part) => !outcomes.has(part.streamId) && !cluster.isAtTail(part));
      if (this.source.isSourcePaused) return false;
      if (parts.length === 0 && searchesLeft <= 0) break;
      // As in a round of `Intake`, these losses decide whether the next records are duplicates.
      if (state.takeUndecidedLosses()) await this.context.decideLosses();
      this.#step = this.#takeStep(parts, outcomes);
      await this.#step;
      react();
      // Reads from the cache never wait for I/O, so the steps would block the event loop. Meanwhile the leases of the woken takers can
      // join the write.
      await new Promise<void>((resolve) => clock.soon(resolve));
      write();
    }
    const endedMs = clock.monotonicMs();
    if (isFromCursors) this.#rescanAtMs = endedMs + Math.max(RETRY_MS, RESCAN_PAUSE_FACTOR * (endedMs - startedMs));
    const isComplete = outcomes.values().every((isAtTail) => isAtTail);
    if (isComplete) this.#lastComplete = pass;
    return isComplete;
  }

  #forgetScan(): void {
    this.index.clear();
    this.#finalIds.clear();
    this.#postponed.clear();
    this.#lastComplete = null;
  }

  /** Searches the index for some of the unsearched takers, and scans one page from each owner. */
  async #takeStep(parts: readonly ReadPart[], outcomes: Map<number, boolean>): Promise<void> {
    const { state, cluster, records } = this.context;
    const { unsearched } = state.entries.takers;
    if (!this.index.isAhead) unsearched.clear();
    await mapConcurrently([...unsearched.values().take(SEARCHES_PER_STEP)], SEARCHES_PER_STEP, (taker) => this.#search(taker));
    const groups = [...cluster.byOwner(parts)];
    await mapConcurrently(groups, groups.length, async (group) => {
      const pages = await records.readPages(group, PAGE_RECORDS, PAGE_BYTES);
      let hasMoved = false;
      for (const [at, { streamId, from }] of group.entries()) {
        const page = pages[at];
        if (page === undefined || page instanceof PicoError) {
          outcomes.set(streamId, false);
          continue;
        }
        if (page.next > from) await this.#scan(streamId, page);
        if (page.isUpToDate) outcomes.set(streamId, true);
        if (page.isEnd) this.#finalIds.add(streamId);
        hasMoved ||= page.next > from;
      }
      // Another step would only repeat this one.
      if (!hasMoved) for (const { streamId } of group) outcomes.set(streamId, outcomes.get(streamId) ?? false);
    });
  }

  /** Ingests the taker's message, if the scan has passed it. */
  async #search(taker: Entry): Promise<void> {
    const { takers } = this.context.state.entries;
    for (const position of this.index.find(taker.keyHash)) {
      if (!takers.lacksMessage(taker) || this.#postponed.has(taker)) break;
      if (position === "gap") this.#postponed.add(taker);
      else if (this.#isUnread(position)) {
        const record = await this.context.records.loadOne(position);
        if (record === null || keyHashOf(record.key) !== taker.keyHash) continue;
        await this.#reviewIds(position.streamId, record);
        if (takers.lacksMessage(taker)) this.#ingest(taker, position.streamId, record);
      }
    }
    takers.unsearched.delete(taker);
  }

  /** Ingests the page's messages, and moves the scan past it. If this fails, the page is read again. */
  async #scan(streamId: number, { records, next }: SourcePage): Promise<void> {
    for (const record of records) {
      if (this.#findTakerOf(record) === null) continue;
      await this.#reviewIds(streamId, record);
      this.#ingestIfAwaited(streamId, record);
    }
    this.index.add(streamId, records, next);
  }

  #ingestIfAwaited(streamId: number, record: StoredRecord): void {
    const taker = this.#findTakerOf(record);
    if (taker !== null) this.#ingest(taker, streamId, record);
  }

  /** Returns the taker whose message the record is, provided that the scan has just reached the record. */
  #findTakerOf({ key }: StoredRecord): Entry | null {
    const { entries } = this.context.state;
    const last = key === null ? undefined : entries.lastOfKey(keyHashOf(key));
    const taker = last === undefined ? null : entries.takers.takerAfter(last);
    return taker !== null && this.#isUpToScan(taker) ? taker : null;
  }

  /** Does what the cursor would have done before it reached the record. An unread job of another key may have the same id. */
  async #reviewIds(streamId: number, record: StoredRecord): Promise<void> {
    const { state, idReview } = this.context;
    if (mayBeDuplicate(record)) {
      const { offset, timestampMs } = record;
      await this.source.duplicates.dropIfDuplicate({ segmentId: state.segmentIdOf(streamId) ?? 0, offset, timestampMs });
    }
    if (idReview.isNeeded([record])) await idReview.run([record]);
  }

  /** The record may turn out to be no job, as a duplicate does, or one that the taker passes over. The taker then still lacks its message. */
  #ingest(taker: Entry, streamId: number, record: StoredRecord): void {
    const { state } = this.context;
    const position = { streamId, offset: record.offset };
    this.source.followView();
    if (!this.#isUnread(position)) return;
    const hasRoom = hasRoomForMessage(state) && (state.overrides.of(streamId)?.size ?? 0) < MESSAGE_OVERRIDES_MAX;
    if (!hasRoom || this.source.isSourcePaused) {
      this.#postponed.add(taker);
      return;
    }
    ingestSent(this.context, streamId, [record]);
    state.overrides.put({ ...position, override: "skip" });
  }

  #isUnread({ streamId, offset }: Position): boolean {
    const { cursors, overrides } = this.context.state;
    const cursor = cursors.get(streamId);
    return cursor !== undefined && offset >= cursor.position && overrides.of(streamId)?.get(offset) !== "skip";
  }
}

function mayBeDuplicate(record: StoredRecord): boolean {
  return jobIdOf(record) !== null || uniqueNameOf(record) !== null;
}
