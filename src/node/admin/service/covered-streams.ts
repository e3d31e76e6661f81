/** Counts the streams and topics that a token covers. The view keeps such counts only for the whole cluster. */

import { takeTurn, type WorkQueue } from "../../../lib/async/work-queue.ts";
import type { Clock } from "../../../lib/clock.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import { isOutputCreatedByQueue } from "../../../metadata/state/job-outputs.ts";
import type { View } from "../../../metadata/state/view.ts";
import type { Grant } from "../../../services/auth/grant.ts";

/** Other requests get a turn after this many names. */
const PAGE_NAMES_MAX = 2000;
/** A count that takes more than one turn is reused for this long, because the dashboard asks every two seconds. */
const REUSE_MS = 30_000;

export interface CoveredCounts {
  plainStreamCount: number;
  jobOutputCount: number;
  topicCount: number;
  segmentCount: number;
  /** The plain streams and segments of each node that owns any, by its id. */
  readonly owned: Map<number, number>;
}

export class CoveredStreams {
  readonly #largeCounts = new WeakMap<Grant, { readonly atMs: number; readonly counts: CoveredCounts }>();

  constructor(
    private readonly clock: Clock,
    private readonly work: WorkQueue,
  ) {}

  /** `view` is null while the metadata is being loaded. */
  async count(view: View | null, grant: Grant): Promise<CoveredCounts> {
    const known = this.#largeCounts.get(grant);
    if (known !== undefined && this.clock.monotonicMs() - known.atMs < REUSE_MS) return known.counts;
    const counts: CoveredCounts = { plainStreamCount: 0, jobOutputCount: 0, topicCount: 0, segmentCount: 0, owned: new Map() };
    if (view === null) return counts;
    let visitedCount = 0;
    for (const entry of coveredEntries(view, grant, counts)) {
      const nodeId = view.ownerOf(entry)?.owner.name.nodeId;
      if (nodeId !== undefined) counts.owned.set(nodeId, (counts.owned.get(nodeId) ?? 0) + 1);
      visitedCount += 1;
      if (visitedCount % PAGE_NAMES_MAX === 0) await takeTurn(this.work, "admin");
    }
    if (visitedCount >= PAGE_NAMES_MAX) this.#largeCounts.set(grant, { atMs: this.clock.monotonicMs(), counts });
    return counts;
  }
}

/** Whether the token covers a stream, or the topic of which it is a segment. */
export function coversEntry(view: View, grant: Grant, { name, segment }: StreamEntry): boolean {
  return grant.covers(segment === undefined ? name : (view.topics.byId(segment.topicId)?.name ?? name));
}

/** Yields the covered plain streams and segments, and adds each, and each topic, to `counts`. */
function* coveredEntries(view: View, grant: Grant, counts: CoveredCounts): Generator<StreamEntry> {
  const { prefixes, names } = withoutOverlaps(grant);
  const streams = [
    names.flatMap((name) => view.streamByName(name) ?? []),
    ...prefixes.map((prefix) => inPages((after) => view.listStreams(prefix, after, PAGE_NAMES_MAX))),
  ];
  for (const list of streams) {
    for (const entry of list) {
      if (entry.isDeleted || entry.segment !== undefined) continue;
      counts.plainStreamCount += 1;
      if (isOutputCreatedByQueue(entry)) counts.jobOutputCount += 1;
      yield entry;
    }
  }
  const topics = [
    names.flatMap((name) => view.topics.list(name, null, 1).filter((topic) => topic.name === name)),
    ...prefixes.map((prefix) => inPages((after) => view.topics.list(prefix, after, PAGE_NAMES_MAX))),
  ];
  for (const list of topics) {
    for (const { topicId } of list) {
      const segments = [...view.topics.segmentsOf(topicId)];
      counts.topicCount += 1;
      counts.segmentCount += segments.length;
      yield* segments;
    }
  }
}

/** Returns prefixes and exact names that cover each of the token's streams once. */
function withoutOverlaps({ covered }: Grant): { readonly prefixes: readonly string[]; readonly names: readonly string[] } {
  const allPrefixes = [...new Set(covered.flatMap((matcher) => ("prefix" in matcher ? [matcher.prefix] : [])))];
  const prefixes = allPrefixes.filter((prefix) => !allPrefixes.some((other) => other !== prefix && prefix.startsWith(other)));
  const allNames = [...new Set(covered.flatMap((matcher) => ("exact" in matcher ? [matcher.exact] : [])))];
  return { prefixes, names: allNames.filter((name) => !prefixes.some((prefix) => name.startsWith(prefix))) };
}

function* inPages<Item extends { readonly name: string }>(listAfter: (after: string | null) => readonly Item[]): Generator<Item> {
  let page = listAfter(null);
  yield* page;
  while (page.length === PAGE_NAMES_MAX) {
    page = listAfter(page.at(-1)?.name ?? null);
    yield* page;
  }
}
