/**
 * Moves a stream's older aborted offsets from its tail state into pages (`engine/read/aborted-pages.ts`), and deletes the pages whose
 * records are gone.
 *
 * Invariants:
 * - A page covers only offsets that are stable in the uploaded tail state. A lost WAL therefore never makes a page wrong.
 * - Offsets leave the tail state only once their page is uploaded, so any node that has the one can read the other.
 */
import type { Engine } from "../../../engine/engine.ts";
import { retainedRangeOf } from "../../../engine/objects/retained-range.ts";
import {
  ABORTED_PAGES_PREFIX,
  type AbortedSpan,
  abortedPageName,
  encodeAbortedPage,
  parseAbortedPageName,
} from "../../../engine/read/aborted-pages.ts";
import { firstRangeAbove } from "../../../engine/records/offset-ranges.ts";
import { stableOffsetOf } from "../../../engine/records/transactions.ts";
import { OCTET_STREAM } from "../../../lib/encoding/mime.ts";
import { isPicoError, unavailable } from "../../../lib/errors.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import type { Command } from "../../../metadata/commands/command.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import type { StreamSession } from "../sessions/session.ts";
import type { SessionTable } from "../sessions/session-table.ts";
import type { StreamService } from "../stream-service.ts";
import { STATE_STREAM } from "../stream-service.ts";

/** A page is written once a tail state has this many aborted ranges below its stable offset. */
export const PAGE_RANGES_MIN = 1000;
/** In multiples of the minimum. */
const PAGE_SIZE_MAX = 64;
const PAGES_CHECKED_PER_ROUND = 1000;

export interface AbortedPagerDeps {
  readonly log: Logger;
  readonly metadata: Metadata;
  readonly engine: Engine;
  readonly table: SessionTable;
  readonly streams: Pick<StreamService, "create" | "delete">;
  readonly isOurs: (entry: StreamEntry) => boolean;
  readonly whenMirrored: ((index: number) => Promise<void>) | undefined;
  readonly pageRangesMin: number;
}

export class AbortedPager {
  #isRunning = false;
  /** Spares a cluster without pages the search for unneeded ones. */
  #mayHavePages = false;
  /** The name after which the search for unneeded pages continues. */
  #lastChecked: string | null = null;

  constructor(private readonly deps: AbortedPagerDeps) {}

  /** From then on, `noteApplied` must get every command. */
  start(): void {
    this.#mayHavePages = this.deps.metadata.view.listStreams(ABORTED_PAGES_PREFIX, null, 1).length > 0;
  }

  noteApplied(commands: readonly Command[]): void {
    this.#mayHavePages ||= commands.some((command) => command.type === "create_stream" && command.name.startsWith(ABORTED_PAGES_PREFIX));
  }

  /** Call it periodically. Whatever fails is tried again in a later round. */
  async round(): Promise<void> {
    if (this.#isRunning) return;
    this.#isRunning = true;
    try {
      const due = Array.from(Iterator.from(this.deps.table.sessions()).filter((session) => this.#nextPage(session) !== null));
      for (const session of due) await this.#attempt(session.entry.name, this.#page(session));
      for (const { name } of this.#unneededPages()) await this.#attempt(name, this.deps.streams.delete(name));
    } finally {
      this.#isRunning = false;
    }
  }

  async #attempt(stream: string, work: Promise<void>): Promise<void> {
    try {
      await work;
    } catch (error) {
      if (!isPicoError(error)) throw error;
      this.deps.log.debug("failed to write or delete a page of aborted offsets; will retry", { stream, error });
    }
  }

  #nextPage({ log }: StreamSession): AbortedSpan | null {
    if (log.durableTransactions === undefined) return null;
    const { pageRangesMin } = this.deps;
    const { aborted, pagedOffset } = log.durableTransactions;
    const count = Math.min(firstRangeAbove(aborted, log.stableOffset) / 2, PAGE_SIZE_MAX * pageRangesMin);
    return count < pageRangesMin ? null : { from: pagedOffset, end: aborted[2 * count - 1] ?? 0, ranges: aborted.slice(0, 2 * count) };
  }

  async #page(session: StreamSession): Promise<void> {
    const { metadata, table, streams, whenMirrored } = this.deps;
    const { streamId } = session;
    const page = this.#nextPage(session);
    if (page === null) return;
    if (this.#isNeeded(streamId, page.end)) {
      await this.#whenUploaded(streamId, page.end);
      const name = abortedPageName(streamId, page.end);
      const records = [{ key: null, headers: [], body: encodeAbortedPage(page) }];
      // An earlier attempt, perhaps on another node, may have written the page, or have crashed before its record was stored.
      const earlier = metadata.view.streamByName(name);
      if (earlier !== null && !(await this.#isUploaded(earlier.streamId, records.length))) await streams.delete(name);
      const written =
        metadata.view.streamByName(name) ??
        (await streams.create({ ...STATE_STREAM, contentType: OCTET_STREAM, name, records, isInternal: true })).info;
      await this.#whenUploaded(written.streamId, records.length);
      await whenMirrored?.(metadata.view.appliedIndex);
    }
    if (table.byId(streamId) === session && session.frozen === null) await session.changeTransactions({ kind: "page", offset: page.end });
  }

  async #whenUploaded(streamId: number, end: number): Promise<void> {
    if (await this.#isUploaded(streamId, end)) return;
    await this.deps.engine.uploadNow();
    if (!(await this.#isUploaded(streamId, end))) throw unavailable(`stream ${streamId} is not uploaded up to offset ${end}`);
  }

  async #isUploaded(streamId: number, end: number): Promise<boolean> {
    const state = await this.deps.engine.committedTailState(streamId);
    return stableOffsetOf(state?.transactions, state?.nextOffset ?? 0) >= end;
  }

  /** Whether the stream, its forks or its export still need any offset below `end`. */
  #isNeeded(streamId: number, end: number): boolean {
    const retained = retainedRangeOf(this.deps.metadata.view, streamId);
    return retained !== null && retained.start < Math.min(end, retained.end);
  }

  #unneededPages(): StreamEntry[] {
    const { metadata, isOurs } = this.deps;
    if (!this.#mayHavePages) return [];
    const pages = metadata.view.listStreams(ABORTED_PAGES_PREFIX, this.#lastChecked, PAGES_CHECKED_PER_ROUND);
    if (pages.length === 0 && this.#lastChecked === null) this.#mayHavePages = false;
    this.#lastChecked = pages[PAGES_CHECKED_PER_ROUND - 1]?.name ?? null;
    return pages.filter((page) => {
      const { streamId, end } = parseAbortedPageName(page.name);
      return !this.#isNeeded(streamId, end) && (isOurs(page) || metadata.view.ownerOf(page) === null);
    });
  }
}
