/**
 * Chooses which streams carry out a plan for the counts (`count-plan.ts`).
 *
 * It takes the oldest streams first, which are the likeliest to be idle. But while chats and jobs keep creating streams, the counts never
 * stay even, and the oldest are the queues and groups that everything depends on. So a stream that has been picked is picked again only
 * if its node has no other to give, and then the newest goes first.
 */
import type { Clock } from "../../../lib/clock.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import type { Move } from "./count-plan.ts";
import type { StreamMove } from "./traffic-plan.ts";

/** Streams scanned per turn of the event loop. */
const STREAMS_PER_TURN = 4096;
/** Beyond this, the earliest pick is forgotten. */
const REMEMBERED_PICKS_MAX = 10_000;

export interface StreamPickerDeps {
  readonly clock: Clock;
  readonly metadata: Metadata;
  readonly isAllowed: () => boolean;
  /** Returns null if the stream has no owner that can give it away. */
  readonly ownerIdOf: (streamId: number) => number | null;
}

export class StreamPicker {
  /** Cursor of the incremental scan over all streams. Null between scans, because an idle iterator retains old map contents. */
  #scan: Iterator<StreamEntry> | null = null;
  #pickedIds = new Set<number>();

  constructor(private readonly deps: StreamPickerDeps) {}

  endScan(): void {
    this.#scan = null;
  }

  /** Call it when the nodes change, so that a new node also gets long-lived streams. */
  forgetPicks(): void {
    this.#pickedIds.clear();
  }

  /**
   * Resumes the previous scan, and makes at most one full pass. A cluster may have a million streams, only a few of which are on a
   * draining node. A move is made if `accept` returns true for it.
   */
  async pick(moves: readonly Move[], accept: (move: StreamMove) => boolean): Promise<StreamMove[]> {
    const { metadata, clock, isAllowed, ownerIdOf } = this.deps;
    const openMoves = moves.map((move) => ({ ...move, left: move.count }));
    const wantedCount = moves.reduce((sum, { count }) => sum + count, 0);
    const found = new Map<number, StreamMove>();

    const consider = ({ streamId, isDeleted, transfer }: StreamEntry): void => {
      if (isDeleted || transfer !== null || found.has(streamId)) return;
      const ownerId = ownerIdOf(streamId);
      const move = openMoves.find(
        ({ left, fromNodeId, toNodeId }) => left > 0 && fromNodeId === ownerId && accept({ streamId, fromNodeId, toNodeId }),
      );
      if (move === undefined) return;
      move.left -= 1;
      found.set(streamId, { streamId, fromNodeId: move.fromNodeId, toNodeId: move.toNodeId });
    };

    // The end of a scan takes a step too.
    const steps = metadata.view.streamCount + 1;
    for (let step = 1; step <= steps && found.size < wantedCount; step++) {
      if (step % STREAMS_PER_TURN === 0) {
        await new Promise<void>((resolve) => clock.soon(resolve));
        if (!isAllowed()) return [];
      }
      const entry = this.#nextStream();
      if (entry !== null && !this.#pickedIds.has(entry.streamId)) consider(entry);
    }
    if (found.size < wantedCount) {
      for (const entry of this.#pickedNewestFirst()) consider(entry);
    }
    this.#remember(found.keys());
    return [...found.values()];
  }

  /** Returns null at the end of a scan. The iterator stays valid across state changes. */
  #nextStream(): StreamEntry | null {
    this.#scan ??= this.deps.metadata.view.streams()[Symbol.iterator]();
    const step = this.#scan.next();
    if (step.done !== true) return step.value;
    this.#scan = null;
    return null;
  }

  #pickedNewestFirst(): StreamEntry[] {
    const { view } = this.deps.metadata;
    return [...this.#pickedIds].sort((left, right) => right - left).flatMap((streamId) => view.streamById(streamId) ?? []);
  }

  #remember(streamIds: Iterable<number>): void {
    const { view } = this.deps.metadata;
    const existing = [...this.#pickedIds, ...streamIds].filter((streamId) => view.streamById(streamId) !== null);
    this.#pickedIds = new Set(existing.slice(-REMEMBERED_PICKS_MAX));
  }
}
