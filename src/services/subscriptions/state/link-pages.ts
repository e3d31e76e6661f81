/** Lists a subscription's links a page at a time. A page passes over the ids of the quiet streams, but looks up only those that it lists. */
import { TimeSlicer } from "../../../lib/async/time-slicer.ts";
import type { Clock } from "../../../lib/clock.ts";
import { PicoError } from "../../../lib/errors.ts";
import type { LinkPage, LinkPageRequest, LinkTotals } from "../subscription-service.ts";
import type { Links, StreamLink } from "./links.ts";

/** Up to this many links are counted exactly for every request. Beyond it, a deleted stream may be counted for `RECOUNT_MS` more. */
const EXACT_COUNT_MAX = 1000;
const RECOUNT_MS = 60_000;

export class LinkPages {
  /** The streams that still had cursors at the last count, although they were deleted or unlinked. */
  #gone: ReadonlySet<number> = new Set();
  #countedMs = Number.NEGATIVE_INFINITY;

  constructor(
    private readonly clock: Clock,
    private readonly links: Links,
  ) {}

  async read({ order, after, limit, stream }: LinkPageRequest): Promise<LinkPage> {
    if (stream !== undefined) return this.#readStream(stream, limit);
    if (order === "created" && after !== null) return this.#readByCreation(after, limit);
    const pending = (await this.#findAll(this.links.grownStreamIds())).filter((link) => lagOf(link) > 0);
    const totals = totalsOf(await this.#count(), pending);
    return { ...(order === "lag" ? this.#readByLag(pending, limit) : this.#readByCreation(null, limit)), totals };
  }

  #readStream(name: string, limit: number): LinkPage {
    const links = this.links.findByName(name).sort((left, right) => lagOf(right) - lagOf(left));
    const pending = links.filter((link) => lagOf(link) > 0);
    return { links: links.slice(0, limit), totals: totalsOf(links.length, pending) };
  }

  /** Names that do not exist come first. A position is such a name, or else the id of a stream. */
  #readByCreation(after: string | null, limit: number): LinkPage {
    const isAmongNames = after === null || after.startsWith("/");
    const afterId = isAmongNames ? -1 : readStreamId(after);
    const missing = isAmongNames ? this.links.listMissing().filter(({ name }) => after === null || name > after) : [];
    const found = missing.sort((left, right) => (left.name < right.name ? -1 : 1)).slice(0, limit + 1);
    for (const streamId of Float64Array.from(this.links.knownStreamIds().filter((each) => each > afterId)).sort()) {
      if (found.length > limit) break;
      const link = this.links.find(streamId);
      if (link !== null) found.push(link);
    }
    const last = found[limit - 1];
    if (found.length <= limit || last === undefined) return { links: found };
    return { links: found.slice(0, limit), next: String(last.streamId ?? last.name) };
  }

  /** Links without lag fill the page, beginning with those of the latest wakes. */
  #readByLag(pending: readonly StreamLink[], limit: number): LinkPage {
    const found = pending.toSorted((left, right) => lagOf(right) - lagOf(left)).slice(0, limit);
    const listed = new Set(found.map(({ streamId }) => streamId));
    for (const streamId of this.links.knownStreamIds().reverse()) {
      if (found.length === limit) break;
      const link = listed.has(streamId) ? null : this.links.find(streamId);
      if (link !== null) found.push(link);
    }
    return { links: [...found, ...this.links.listMissing()].slice(0, limit) };
  }

  async #count(): Promise<number> {
    const streamIds = this.links.knownStreamIds();
    const nowMs = this.clock.monotonicMs();
    if (streamIds.length <= EXACT_COUNT_MAX || nowMs - this.#countedMs >= RECOUNT_MS) {
      const gone = new Set<number>();
      await this.#visit(streamIds, (streamId) => {
        if (!this.links.isLinked(streamId)) gone.add(streamId);
      });
      this.#gone = gone;
      this.#countedMs = nowMs;
    }
    return streamIds.filter((streamId) => !this.#gone.has(streamId)).length + this.links.listMissing().length;
  }

  async #findAll(streamIds: readonly number[]): Promise<StreamLink[]> {
    const found: StreamLink[] = [];
    await this.#visit(streamIds, (streamId) => {
      const link = this.links.find(streamId);
      if (link !== null) found.push(link);
    });
    return found;
  }

  async #visit(streamIds: readonly number[], visitor: (streamId: number) => void): Promise<void> {
    const slicer = new TimeSlicer(this.clock);
    for (const streamId of streamIds) {
      visitor(streamId);
      const pause = slicer.step(0);
      if (pause !== null) await pause;
    }
  }
}

function totalsOf(linkCount: number, pending: readonly StreamLink[]): LinkTotals {
  return { linkCount, pendingCount: pending.length, lag: pending.reduce((sum, link) => sum + lagOf(link), 0) };
}

function lagOf({ position, tail }: StreamLink): number {
  return tail - position;
}

function readStreamId(position: string): number {
  if (/^\d{1,16}$/.test(position)) return Number(position);
  throw new PicoError("bad_request", "parameter cursor must be the next field of the previous page of this subscription", {
    what: "cursor",
  });
}
