/** What the docs say about a consumer group that reads the source of a queue, and about the records that the queue keeps for it. */
import { HOUR_MS } from "./set-ups.ts";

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

  /** Whether a queue may keep this record of its source for the group, after the record's job has ended. */
  mayHold(record) {
    if (this.hasRead(record) || record.purgedBy.includes("jobs")) return false;
    return this.world.nowMs - Math.max(this.usedAtMs, record.timestamp) < PATIENCE_MS + HOUR_MS;
  }
}
