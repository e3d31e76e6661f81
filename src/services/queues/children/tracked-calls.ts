/** The open calls that a coordinator *follows*, which means that their children are in its links. The parents' steps can rebuild it all. */
import type { QueueContext } from "../messages/context.ts";
import type { CalledQueue, StoredCall } from "../steps/call-format.ts";
import type { CallProgress } from "../steps/call-table.ts";
import type { Outline } from "../steps/step-summaries.ts";
import { type EndOfCall, Link } from "./child-poller.ts";
import type { MessageDeps } from "./messages.ts";

/** A call with fewer children reads its parent's steps again for each end, if the cache has lost their outline. */
const HELD_OUTLINE_CHILDREN_MIN = 8;
/** A parent with more open children is *large*. The others are always followed, and the limit of sleepers bounds their number. */
const SMALL_PARENT_CHILDREN_MAX = 4;

export interface FollowedCall {
  /** The name of the stream with the parent's steps. */
  readonly stream: string;
  readonly name: string;
  readonly link: Link<FollowedCall>;
  /** A child's ticket is this plus its index. */
  readonly firstTicket: number;
  readonly childCount: number;
  outline: Outline | null;
}

export class FollowedCalls {
  readonly #byStream = new Map<string, readonly FollowedCall[]>();
  readonly #links = new Map<string, Link<FollowedCall>>();
  /** The streams of the large parents. */
  readonly #large = new Set<string>();
  #nextTicket = 0;

  constructor(
    private readonly context: QueueContext,
    private readonly deps: MessageDeps,
    private readonly onEnds: (ends: readonly EndOfCall<FollowedCall>[]) => Promise<void>,
  ) {}

  get isEmpty(): boolean {
    return this.#byStream.size === 0;
  }

  /** An open child takes about as much memory as a sleeper, so the limit is the same. Small parents never keep out all large ones. */
  get isFull(): boolean {
    if (this.#large.size === 0) return false;
    return this.#links.values().reduce((sum, { size }) => sum + size, 0) >= this.context.state.sleepersMax;
  }

  /** A large parent that is followed may add calls, up to the limit of one job's open children. */
  hasRoomFor(stream: string, outline: Outline): boolean {
    return !isLarge(outline) || this.#large.has(stream) || !this.isFull;
  }

  of(stream: string): readonly FollowedCall[] {
    return this.#byStream.get(stream) ?? [];
  }

  add(stream: string, outline: Outline, progress: CallProgress, stored: StoredCall): void {
    const { name, childCount } = progress;
    const link = this.#linkTo(stored);
    const firstTicket = this.#nextTicket;
    const call = { stream, name, link, firstTicket, childCount, outline: childCount < HELD_OUTLINE_CHILDREN_MIN ? null : outline };
    if (isLarge(outline)) this.#large.add(stream);
    this.#nextTicket += childCount;
    this.#byStream.set(stream, [...this.of(stream), call]);
    for (const [index, ref] of stored.refs.entries()) if (progress.isOpen(index)) link.add(firstTicket + index, ref, call);
    link.ask();
  }

  drop(call: FollowedCall): void {
    for (let index = 0; index < call.childCount; index++) call.link.drop(call.firstTicket + index);
    const others = this.of(call.stream).filter((other) => other !== call);
    if (others.length > 0) this.#byStream.set(call.stream, others);
    else {
      this.#byStream.delete(call.stream);
      this.#large.delete(call.stream);
    }
  }

  dropParent(stream: string): void {
    for (const call of this.of(stream)) this.drop(call);
  }

  /** Returns their streams. */
  dropLargeParents(): string[] {
    const streams = [...this.#large];
    for (const stream of streams) this.dropParent(stream);
    return streams;
  }

  poke(childQueueId: number): void {
    for (const link of this.#links.values()) if (link.target.queueId === childQueueId) link.ask();
  }

  /** Asking makes up for a lost poke, and notices that a queue has been deleted or has another coordinator. */
  keepUp(): void {
    for (const [key, link] of this.#links) {
      if (link.isUnused) this.#links.delete(key);
      else link.ask();
    }
  }

  #linkTo({ queue, queueId }: CalledQueue): Link<FollowedCall> {
    const key = `${queueId} ${queue}`;
    const link = this.#links.get(key) ?? new Link(this.context, this.deps, { queue, queueId }, this.onEnds);
    this.#links.set(key, link);
    return link;
  }
}

function isLarge({ calls }: Outline): boolean {
  return calls.openCount > SMALL_PARENT_CHILDREN_MAX;
}
