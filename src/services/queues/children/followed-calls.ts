/** The open calls that a coordinator *follows*, which means that their children are in its links. The parents' steps can rebuild it all. */
import type { QueueContext } from "../messages/context.ts";
import type { CalledQueue, StoredCall } from "../steps/call-format.ts";
import type { CallProgress } from "../steps/call-table.ts";
import type { Outline } from "../steps/outlines.ts";
import { type EndOfCall, Link } from "./link.ts";
import type { MessageDeps } from "./messages.ts";

/** A call with fewer children reads its parent's steps again for each end, if the cache has lost their outline. */
const HELD_OUTLINE_CHILDREN_MIN = 8;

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
  #nextTicket = 0;

  constructor(
    private readonly context: QueueContext,
    private readonly deps: MessageDeps,
    private readonly onEnds: (ends: readonly EndOfCall<FollowedCall>[]) => Promise<void>,
  ) {}

  get isEmpty(): boolean {
    return this.#byStream.size === 0;
  }

  /** An open child takes about as much memory as a sleeper, so the limit is the same. */
  get isFull(): boolean {
    return this.#links.values().reduce((sum, { size }) => sum + size, 0) >= this.context.state.sleepersMax;
  }

  of(stream: string): readonly FollowedCall[] {
    return this.#byStream.get(stream) ?? [];
  }

  add(stream: string, outline: Outline, progress: CallProgress, stored: StoredCall): void {
    const { name, childCount } = progress;
    const link = this.#linkTo(stored);
    const firstTicket = this.#nextTicket;
    const call = { stream, name, link, firstTicket, childCount, outline: childCount < HELD_OUTLINE_CHILDREN_MIN ? null : outline };
    this.#nextTicket += childCount;
    this.#byStream.set(stream, [...this.of(stream), call]);
    for (const [index, ref] of stored.refs.entries()) if (progress.isOpen(index)) link.add(firstTicket + index, ref, call);
    link.ask();
  }

  drop(call: FollowedCall): void {
    for (let index = 0; index < call.childCount; index++) call.link.drop(call.firstTicket + index);
    const others = this.of(call.stream).filter((other) => other !== call);
    if (others.length > 0) this.#byStream.set(call.stream, others);
    else this.#byStream.delete(call.stream);
  }

  dropParent(stream: string): void {
    for (const call of this.of(stream)) this.drop(call);
  }

  dropAll(): void {
    for (const stream of this.#byStream.keys()) this.dropParent(stream);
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
