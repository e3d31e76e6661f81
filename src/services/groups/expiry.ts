/**
 * Deletes the groups that Kafka clients have abandoned. Tools such as the console consumer make a new one for each run.
 *
 * A group is abandoned if its last members were Kafka's, and nothing has been written to its stream since they left, for a day if it
 * has no offsets, and otherwise for the retention of offsets, if one is set. Each node checks the groups that it owns, and the lease
 * holder the unowned ones. A group is not loaded if its mark shows that it stays. One whose mark is missing or incomplete is loaded, and so
 * gets a new one.
 */

import type { RegistrationName } from "../../domain/identity/registration.ts";
import { BackgroundLoop } from "../../lib/async/background-loop.ts";
import { TimeSlicer } from "../../lib/async/time-slicer.ts";
import type { Clock } from "../../lib/clock.ts";
import { isPicoError } from "../../lib/errors.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import { liveEntry } from "../../metadata/live-entry.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import type { Streams } from "../streams/service/streams.ts";
import type { Coordinator } from "./coordinator/coordinator.ts";
import { groupOfStream, groupStreamName } from "./core/group-service.ts";
import { markOf } from "./core/mark-format.ts";
import type { Groups } from "./groups.ts";

const INTERVAL_MS = 60_000;
/** Until then, the lag of a consumer that failed before its first commit can raise an alert. */
const WITHOUT_OFFSETS_MS = 24 * 3_600_000;
const PAGE_GROUPS = 1000;
/** A check may load the group's coordinator, which then stays in memory for a minute. */
const CHECKS_PER_ROUND_MAX = 1000;

export interface GroupExpiryDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly metadata: Pick<Metadata, "view" | "databaseNowMs" | "isLeaseHeld" | "isDatabaseClockSteady">;
  readonly streams: Pick<Streams, "peek">;
  readonly groups: Pick<Groups, "deleteIf" | "directory">;
  /** Null keeps every group that has offsets. */
  readonly offsetsRetentionMs: number | null;
  /** Whether a queue keeps records for a group that subscribes to these names. Such a group stays, although it has no offsets. */
  readonly isAwaited?: (groupId: number, names: readonly string[], idleMs: number) => boolean;
  readonly isOwn: (registration: RegistrationName) => boolean;
  readonly isAllowed: () => boolean;
  readonly onFatal: (error: unknown) => void;
}

export class GroupExpiry {
  readonly loop: BackgroundLoop;
  /** By stream id, the database time of the group's next check. */
  #dueAtMs = new Map<number, number>();

  constructor(private readonly deps: GroupExpiryDeps) {
    const { clock, log: logger, onFatal } = deps;
    const round = () => this.#round();
    this.loop = new BackgroundLoop({ name: "group_expiry", task: "group expiry", intervalMs: INTERVAL_MS, clock, logger, round, onFatal });
  }

  async #round(): Promise<void> {
    const { clock, metadata, groups, isAllowed } = this.deps;
    const { isMarking } = groups.directory;
    const slices = new TimeSlicer(clock);
    const dueAtMs = new Map<number, number>();
    let checkCount = 0;
    for (let after: string | null = null, isLast = false; !isLast; ) {
      const entries = metadata.view.listStreams(groupStreamName(""), after, PAGE_GROUPS);
      for (const entry of entries) {
        if (!isAllowed() || !metadata.isDatabaseClockSteady) return;
        if (!this.#isCheckedHere(entry)) continue;
        const needsMark = isMarking && (markOf(entry)?.streams ?? null) === null;
        if (!needsMark && this.#isKeptForGood(entry)) continue;
        const knownMs = needsMark ? 0 : (this.#dueAtMs.get(entry.streamId) ?? 0);
        const isDue = knownMs <= metadata.databaseNowMs() && checkCount++ < CHECKS_PER_ROUND_MAX;
        dueAtMs.set(entry.streamId, isDue ? await this.#check(entry, needsMark) : knownMs);
      }
      after = entries.at(-1)?.name ?? null;
      isLast = entries.length < PAGE_GROUPS;
      if (!isLast) await slices.step(Number.POSITIVE_INFINITY);
    }
    this.#dueAtMs = dueAtMs;
  }

  #isCheckedHere(entry: StreamEntry): boolean {
    const { metadata, isOwn } = this.deps;
    const ownership = metadata.view.ownerOf(entry);
    return ownership === null ? metadata.isLeaseHeld : isOwn(ownership.owner.name);
  }

  #isKeptForGood(entry: StreamEntry): boolean {
    return markOf(entry)?.protocol === "http" || (this.deps.offsetsRetentionMs === null && this.#isMarkedWithOffset(entry));
  }

  #isMarkedWithOffset(entry: StreamEntry): boolean {
    const streamId = markOf(entry)?.offsetStreamId ?? null;
    return streamId !== null && liveEntry(this.deps.metadata.view, streamId) !== null;
  }

  /** Deletes the group if it is abandoned. Returns when to check it again. */
  async #check(entry: StreamEntry, needsMark: boolean): Promise<number> {
    const { log, metadata, streams, groups, offsetsRetentionMs, isAwaited } = this.deps;
    const group = groupOfStream(entry.name);
    const withOffsetsMs = offsetsRetentionMs ?? Number.POSITIVE_INFINITY;
    const shortestMs = Math.min(WITHOUT_OFFSETS_MS, withOffsetsMs);
    const nowMs = metadata.databaseNowMs();
    try {
      if (needsMark) await groups.directory.loadForMarking(group);
      const { nextOffset, lastTimestampMs } = await streams.peek(entry);
      const writtenAtMs = lastTimestampMs ?? entry.createdAtMs;
      if (nowMs < writtenAtMs + shortestMs) return writtenAtMs + shortestMs;
      const nextCheckMs = Math.min(
        nowMs + shortestMs,
        nowMs < writtenAtMs + withOffsetsMs ? writtenAtMs + withOffsetsMs : Number.POSITIVE_INFINITY,
      );
      if (nowMs < writtenAtMs + withOffsetsMs && this.#isMarkedWithOffset(entry)) return nextCheckMs;
      const isAbandoned = (coordinator: Coordinator) => {
        const { kind, memberCount, offsets, pending, log: stream } = coordinator;
        if (pending.size > 0) return false;
        if (kind !== "kafka" || memberCount > 0 || stream.streamId !== entry.streamId || stream.tail !== nextOffset) return false;
        if (nowMs >= writtenAtMs + withOffsetsMs) return true;
        const names = [...coordinator.streamNames(), ...coordinator.former.lastSubscribedAt(nowMs).keys()];
        if (isAwaited?.(entry.streamId, names, nowMs - writtenAtMs) === true) return false;
        return offsets.stored.keys().every((id) => liveEntry(metadata.view, id) === null);
      };
      if (await groups.deleteIf(group, isAbandoned)) log.info("deleted an abandoned Kafka group", { group, idleMs: nowMs - writtenAtMs });
      return nextCheckMs;
    } catch (error) {
      if (!isPicoError(error)) throw error;
      // The group has moved or changed, or cannot be read. That must not keep the others from expiring.
      log.debug("failed to check whether a group is abandoned", { group, error });
      return nowMs + 10 * INTERVAL_MS;
    }
  }
}
