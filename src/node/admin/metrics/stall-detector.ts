/** Tells which groups are stalled: those that have a large lag, and whose commits do not advance. The lag itself follows the producers too. */

/** Tools leave many groups behind, so a small lag without members is no sign of trouble. */
const STALLED_LAG_MIN = 1000;
/** A group can also commit without members, so a live one gets time. */
const STALLED_WITHOUT_MEMBERS_MS = 60_000;
const STALLED_WITH_MEMBERS_MS = 300_000;

/** `unknown` is for a group that this node has not watched for long enough, as after a restart or a move. */
export type GroupHealth = "fine" | "stalled" | "unknown";

export interface GroupReading {
  readonly atMs: number;
  readonly memberCount: number;
  readonly isLive: boolean;
  readonly lag: number | null;
  /** The sum of the committed offsets. */
  readonly positionSum: number;
}

interface Watch {
  readonly health: GroupHealth;
  readonly positionSum: number;
  /** When the group last committed, had a small lag, or was first seen. */
  readonly stillSinceMs: number;
}

export class StallDetector {
  readonly #watches = new Map<string, Watch>();

  healthOf(group: string): GroupHealth {
    return this.#watches.get(group)?.health ?? "unknown";
  }

  add(group: string, { atMs, memberCount, isLive, lag, positionSum }: GroupReading): void {
    if (lag === null) return;
    const last = this.#watches.get(group);
    const hasCommitted = last !== undefined && last.positionSum !== positionSum;
    if (lag < STALLED_LAG_MIN || (isLive && hasCommitted)) {
      this.#watches.set(group, { health: "fine", positionSum, stillSinceMs: atMs });
      return;
    }
    const { health = "unknown", stillSinceMs = atMs } = last ?? {};
    const spanMs = memberCount === 0 ? STALLED_WITHOUT_MEMBERS_MS : STALLED_WITH_MEMBERS_MS;
    const isStalled = !isLive || atMs - stillSinceMs >= spanMs;
    this.#watches.set(group, { health: isStalled ? "stalled" : health, positionSum, stillSinceMs });
  }

  /** Forgets all other groups. */
  keepOnly(groups: ReadonlySet<string>): void {
    for (const group of this.#watches.keys()) if (!groups.has(group)) this.#watches.delete(group);
  }
}
