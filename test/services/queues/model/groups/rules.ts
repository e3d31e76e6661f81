/** What the docs say about a consumer group that reads the source of a queue, and about the records that the queue keeps for it. */
import { HOUR_MS } from "../set-ups.ts";

/** A trim no longer waits for a group that has been behind without progress for this long. */
const PATIENCE_MS = 7 * 24 * HOUR_MS;
export const SESSION_MS = 300_000;

export class GroupModel {
  /** By partition, the committed `position`, and the time `atMs` of its commit. */
  commits = new Map();
  /** The `id` of the latest member and the time `joinedAtMs`, or null if it has left. It sends no heartbeats. */
  member = null;
  /** The time of the latest join or commit. */
  usedAtMs;
  /** By record, the latest time at which an unfinished job is known to have kept it stored. */
  #neededAtMs = new Map();
  #jump = { fromMs: 0, toMs: 0 };

  constructor(readonly world) {
    this.createdAtMs = world.nowMs;
  }

  join(id) {
    this.member = { id, joinedAtMs: this.world.nowMs };
    this.usedAtMs = this.world.nowMs;
  }

  commit({ segment, offset }) {
    this.commits.set(segment, { position: offset + 1, atMs: this.world.nowMs });
    this.usedAtMs = this.world.nowMs;
  }

  hasRead({ segment, offset }) {
    return offset < (this.commits.get(segment)?.position ?? 0);
  }

  /** Whether a queue must keep this record of its source. A group reads the source if it has a member or has committed. */
  mustKeep(record) {
    const { nowMs } = this.world;
    const hasMember = this.member !== null && nowMs - this.member.joinedAtMs < SESSION_MS;
    if (this.hasRead(record) || (!hasMember && this.commits.size === 0)) return false;
    const firstUnread = record.stream.records.find((other) => other.segment === record.segment && !this.hasRead(other));
    const progressAtMs = this.commits.get(record.segment)?.atMs ?? this.createdAtMs;
    const waitedUntilMs = nowMs - this.#jump.toMs < HOUR_MS ? this.#jump.fromMs : nowMs;
    return waitedUntilMs - Math.max(progressAtMs, firstUnread.timestamp) < PATIENCE_MS - HOUR_MS;
  }

  /** Call after days in which no queue has run. If the group's time has ended in them, it gets another hour. */
  noteJump(durationMs) {
    this.#jump = { fromMs: this.world.nowMs - durationMs, toMs: this.world.nowMs };
  }

  /** Call after a jump of the clock. A queue begins to wait for the group only once no job keeps it from trimming. */
  noteUnfinishedJobs() {
    const unfinished = [...this.world.queues.values()].flatMap((queue) => queue.unfinished);
    for (const { record } of unfinished) {
      const kept = record.stream.records.filter(({ segment, offset }) => segment === record.segment && offset >= record.offset);
      for (const each of kept) this.#neededAtMs.set(each, this.world.nowMs);
    }
  }

  /** Whether a queue may keep this record of its source for the group, after the record's job has ended. */
  mayKeep(record) {
    if (this.hasRead(record)) return false;
    return this.world.nowMs - Math.max(this.usedAtMs, this.#neededAtMs.get(record) ?? record.timestamp) < PATIENCE_MS + HOUR_MS;
  }
}
