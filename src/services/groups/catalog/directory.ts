/**
 * What a node can tell about groups without loading them. Tools such as the console consumer leave a group behind each time, so a
 * cluster may have thousands of which few are in use. This keeps the marks (`mark-format.ts`) of the groups in memory up to date, and
 * answers for the others from their marks.
 */
import { BackgroundLoop } from "../../../lib/async/background-loop.ts";
import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import { TimeSlicer } from "../../../lib/async/time-slicer.ts";
import type { Clock } from "../../../lib/clock.ts";
import { isPicoError } from "../../../lib/errors.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import { liveEntry } from "../../../metadata/live-entry.ts";
import { awaitOutcome } from "../../../metadata/log/await-outcome.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import type { Coordinator } from "../coordinator/coordinator.ts";
import { DESCRIBE, type GroupLookup } from "../coordinator/lookup.ts";
import {
  type GroupFilter,
  type GroupOverview,
  type GroupPage,
  type GroupsByUse,
  groupOfStream,
  groupStreamName,
  type KnownStreams,
} from "../core/group-service.ts";
import { fitStreams, type GroupMark, markOf, optionsOfMark, roundUsedMs } from "../core/mark-format.ts";
import { summarize } from "./describe.ts";

/** No more groups than this are cheap to load, and fit on one page of the dashboard. */
export const UNCROWDED_GROUPS_MAX = 100;
/** A list loads no more groups that lack a mark. */
export const UNMARKED_GROUPS_MAX = 200;
/** Nearly all groups that are left behind are like this. */
const UNMARKED_OVERVIEW = { protocol: "classic", protocolType: "consumer", state: "Empty" } as const;
const UNKNOWN_STREAMS: KnownStreams = { names: [], othersPrefix: "" };
const ALL_GROUPS: GroupFilter = { prefix: "", accepts: null };
/** A group without members counts as live for this long after a commit, unless it was used only briefly. */
const LIVE_MS = 10 * 60_000;
/** Ranks the groups that were used only briefly by their age. */
const USED_MS_MIN = 1000;
const MARK_INTERVAL_MS = 5000;
const PAGE_GROUPS = 1000;
const CONCURRENT_LOADS_MAX = 16;
const CONCURRENT_MARKS_MAX = 256;

export interface DirectoryDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly metadata: Pick<Metadata, "view" | "propose" | "databaseNowMs">;
}

export class GroupDirectory {
  constructor(
    private readonly deps: DirectoryDeps,
    private readonly lookup: GroupLookup,
  ) {}

  /** Whether the groups in memory get marks. With tokens, a list needs them to know the streams of the groups on other nodes. */
  get isMarking(): boolean {
    const { view } = this.deps.metadata;
    const isCrowded = view.listStreams(groupStreamName(""), null, UNCROWDED_GROUPS_MAX + 1).length > UNCROWDED_GROUPS_MAX;
    return isCrowded || view.tokenCount > 0;
  }

  createMarkingLoop(isAllowed: () => boolean, onFatal: (error: unknown) => void): BackgroundLoop {
    const { clock, log: logger } = this.deps;
    const round = async (): Promise<void> => (isAllowed() ? this.#updateMarks() : undefined);
    return new BackgroundLoop({ name: "group_marks", task: "marking groups", intervalMs: MARK_INTERVAL_MS, clock, logger, round, onFatal });
  }

  async #updateMarks(): Promise<void> {
    const { clock, metadata } = this.deps;
    const isMarking = this.isMarking;
    const slices = new TimeSlicer(clock);
    const outdated: Coordinator[] = [];
    for (const coordinator of this.lookup.loaded()) {
      if (this.#changedMark(coordinator, isMarking) !== null) outdated.push(coordinator);
      await slices.step(0);
    }
    await mapConcurrently(outdated, CONCURRENT_MARKS_MAX, async (coordinator) => {
      const mark = this.#changedMark(coordinator, isMarking);
      if (mark === null) return;
      const { name, streamId: scopeId } = coordinator.log;
      // A group that has been deleted meanwhile rejects the command, and needs no mark.
      await awaitOutcome(clock, metadata.propose({ type: "set_options", scopeId, options: optionsOfMark(mark), retention: {} }), name);
    });
  }

  /** Returns null if the stored mark is right. One that exists is kept up to date even after the cluster has shrunk. */
  #changedMark(coordinator: Coordinator, isMarking: boolean): GroupMark | null {
    const { view } = this.deps.metadata;
    const entry = liveEntry(view, coordinator.log.streamId);
    const stored = entry === null ? null : markOf(entry);
    if (entry === null || coordinator.ended.aborted || (stored === null && !isMarking)) return null;
    const { protocol, protocolType } = summarize(coordinator);
    const mark: GroupMark = {
      protocol,
      protocolType,
      hasMembers: coordinator.memberCount > 0,
      usedMs: Math.max(stored?.usedMs ?? 0, roundUsedMs(lastUseOf(this.deps, coordinator) - entry.createdAtMs)),
      offsetStreamId: coordinator.offsets.stored.keys().find((streamId) => liveEntry(view, streamId) !== null) ?? null,
      streams: fitStreams(coordinator.streamNames()),
    };
    return Bun.deepEquals(mark, stored) ? null : mark;
  }

  /** Brings the group into memory, where the next round marks it. */
  async loadForMarking(group: string): Promise<void> {
    await this.lookup.find(group, DESCRIBE);
  }

  /** See `GroupService.overviews`. */
  async overviews(groups: readonly string[]): Promise<GroupOverview[]> {
    const { clock, metadata } = this.deps;
    const slices = new TimeSlicer(clock);
    const known: GroupOverview[] = [];
    const asked: string[] = [];
    let unmarkedCount = 0;
    for (const group of groups) {
      await slices.step(0);
      const entry = metadata.view.streamByName(groupStreamName(group));
      if (entry === null) continue;
      const mark = markOf(entry);
      const coordinator = this.lookup.ifLoaded(entry.streamId);
      if (mark !== null && isKnownEmpty(mark, coordinator)) {
        known.push({ group, protocol: mark.protocol, protocolType: mark.protocolType, state: "Empty" });
        continue;
      }
      const isUnknown = mark === null && coordinator === null;
      if (isUnknown) unmarkedCount += 1;
      if (isUnknown && unmarkedCount > UNMARKED_GROUPS_MAX) known.push({ group, ...UNMARKED_OVERVIEW });
      else asked.push(group);
    }
    const loaded = await mapConcurrently(asked, CONCURRENT_LOADS_MAX, (group) => this.#ask(group));
    return loaded.flat().concat(known);
  }

  async #ask(group: string): Promise<GroupOverview[]> {
    try {
      const coordinator = await this.lookup.find(group, DESCRIBE);
      if (coordinator === null) return [];
      const { protocol, protocolType, state } = await coordinator.respond(() => summarize(coordinator));
      return [{ group, protocol, protocolType, state }];
    } catch (error) {
      // A group that was deleted meanwhile must not fail the whole list.
      const isDeleted = this.deps.metadata.view.streamByName(groupStreamName(group))?.isDeleted !== false;
      if (isDeleted || isPicoError(error, "permission_denied")) return [];
      throw error;
    }
  }

  /** See `GroupService.list`. */
  async list(filter: GroupFilter, after: string | null, limit: number): Promise<GroupPage> {
    const groups: string[] = [];
    for await (const entries of this.#scan(filter, after)) {
      groups.push(...entries.map(({ name }) => groupOfStream(name)));
      if (groups.length > limit) break;
    }
    return { groups: groups.slice(0, limit), hasMore: groups.length > limit };
  }

  /** Yields the hidden streams of the groups that pass the filter, in byte order and a page at a time. */
  async *#scan({ prefix, accepts }: GroupFilter, afterGroup: string | null): AsyncGenerator<readonly StreamEntry[]> {
    const { clock, metadata } = this.deps;
    const slices = new TimeSlicer(clock);
    let after = afterGroup === null ? null : groupStreamName(afterGroup);
    for (;;) {
      const entries = metadata.view.listStreams(groupStreamName(prefix), after, PAGE_GROUPS);
      yield accepts === null ? entries : entries.filter((entry) => accepts(groupOfStream(entry.name), this.#streamsOf(entry)));
      if (entries.length < PAGE_GROUPS) return;
      after = entries.at(-1)?.name ?? null;
      await slices.step(Number.POSITIVE_INFINITY);
    }
  }

  /** Returns null if there is no such group. */
  streamsOf(group: string): KnownStreams | null {
    const entry = this.deps.metadata.view.streamByName(groupStreamName(group));
    return entry === null ? null : this.#streamsOf(entry);
  }

  #streamsOf(entry: StreamEntry): KnownStreams {
    const coordinator = this.lookup.ifLoaded(entry.streamId);
    if (coordinator !== null) return { names: coordinator.streamNames(), othersPrefix: null };
    return markOf(entry)?.streams ?? UNKNOWN_STREAMS;
  }

  /** See `GroupService.byUse`. */
  async byUse(filter: GroupFilter = ALL_GROUPS): Promise<GroupsByUse> {
    const live: string[] = [];
    const idle: { readonly group: string; readonly usedShare: number }[] = [];
    for await (const entries of this.#scan(filter, null)) {
      const nowMs = this.deps.metadata.databaseNowMs();
      for (const entry of entries) {
        const { isLive, usedMs } = this.#useOf(entry, nowMs);
        const group = groupOfStream(entry.name);
        if (isLive) live.push(group);
        else idle.push({ group, usedShare: Math.max(usedMs, USED_MS_MIN) / Math.max(nowMs - entry.createdAtMs, USED_MS_MIN) });
      }
    }
    return { live, idle: idle.sort((left, right) => right.usedShare - left.usedShare).map(({ group }) => group) };
  }

  #useOf(entry: StreamEntry, nowMs: number): { readonly isLive: boolean; readonly usedMs: number } {
    const coordinator = this.lookup.ifLoaded(entry.streamId);
    if (coordinator === null) {
      const mark = markOf(entry);
      return { isLive: mark?.hasMembers ?? false, usedMs: mark?.usedMs ?? 0 };
    }
    const lastUsedAtMs = lastUseOf(this.deps, coordinator);
    const usedMs = lastUsedAtMs - entry.createdAtMs;
    const isCommitting = nowMs - lastUsedAtMs < LIVE_MS && roundUsedMs(usedMs) > 0;
    return { isLive: coordinator.memberCount > 0 || isCommitting, usedMs };
  }
}

/** Asking a coordinator would keep it in memory, so its mark is used if they agree. */
function isKnownEmpty(mark: GroupMark, coordinator: Coordinator | null): boolean {
  if (mark.hasMembers) return false;
  if (coordinator === null) return true;
  const { state, protocol, protocolType } = summarize(coordinator);
  return state === "Empty" && protocol === mark.protocol && protocolType === mark.protocolType;
}

/** Returns the database's time at which the group last had a member or was changed. */
export function lastUseOf({ clock, metadata }: Pick<DirectoryDeps, "clock" | "metadata">, coordinator: Coordinator): number {
  const { memberCount, lastWriteMs, log } = coordinator;
  if (memberCount > 0) return metadata.databaseNowMs();
  return lastWriteMs === null ? log.lastWrittenAtMs : metadata.databaseNowMs() - (clock.monotonicMs() - lastWriteMs);
}
