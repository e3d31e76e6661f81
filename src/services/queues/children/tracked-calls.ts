/** The open calls that a coordinator *follows*, which means that their children are in its links. The parents' steps can rebuild it all. */
import type { QueueContext } from "../messages/context.ts";
import type { CalledQueue, StoredCall } from "../steps/call-format.ts";
import type { CallProgress } from "../steps/call-table.ts";
import type { StepSummary } from "../steps/step-summaries.ts";
import { ChildPoller, type EndOfCall } from "./child-poller.ts";
import type { MessageDeps } from "./messages.ts";

/** A call with fewer children reads its parent's steps again for each end, if the cache has lost their summary. */
const HELD_OUTLINE_CHILDREN_MIN = 8;
/** A parent with more open children is *large*. The others are always followed, and the limit of sleepers bounds their number. */
const SMALL_PARENT_CHILDREN_MAX = 4;

export interface TrackedCall {
  /** The name of the stream with the parent's steps. */
  readonly stream: string;
  readonly name: string;
  readonly link: ChildPoller<TrackedCall>;
  /** A child's ticket is this plus its index. */
  readonly firstChildId: number;
  readonly childCount: number;
  summary: StepSummary | null;
}

export class TrackedCalls {
  readonly #byStream = new Map<string, readonly TrackedCall[]>();
  readonly #links = new Map<string, ChildPoller<TrackedCall>>();
  /** The streams of the large parents. */
  readonly #large = new Set<string>();
  #nextTicket = 0;

  constructor(
    private readonly context: QueueContext,
    private readonly deps: MessageDeps,
    private readonly onEnds: (ends: readonly EndOfCall<TrackedCall>[]) => Promise<void>,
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
  hasRoomFor(stream: string, summary: StepSummary): boolean {
    return !isLarge(summary) || this.#large.has(stream) || !this.isFull;
  }

  of(stream: string): readonly TrackedCall[] {
    return this.#byStream.get(stream) ?? [];
  }

  add(stream: string, summary: StepSummary, progress: CallProgress, stored: StoredCall): void {
    const { name, childCount } = progress;
    const link = this.#linkTo(stored);
    const firstChildId = this.#nextTicket;
    const call = { stream, name, link, firstChildId, childCount, summary: childCount < HELD_OUTLINE_CHILDREN_MIN ? null : summary };
    if (isLarge(summary)) this.#large.add(stream);
    this.#nextTicket += childCount;
    this.#byStream.set(stream, [...this.of(stream), call]);
    for (const [index, ref] of stored.refs.entries()) if (progress.isOpen(index)) link.add(firstChildId + index, ref, call);
    link.poll();
  }

  drop(call: TrackedCall): void {
    for (let index = 0; index < call.childCount; index++) call.link.drop(call.firstChildId + index);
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
  dropParentsWithManyChildren(): string[] {
    const streams = [...this.#large];
    for (const stream of streams) this.dropParent(stream);
    return streams;
  }

  notify(childQueueId: number): void {
    for (const link of this.#links.values()) if (link.target.queueId === childQueueId) link.poll();
  }

  /** Asking makes up for a lost notification, and notices that a queue has been deleted or has another coordinator. */
  keepUp(): void {
    for (const [key, link] of this.#links) {
      if (link.isUnused) this.#links.delete(key);
      else link.poll();
    }
  }

  #linkTo({ queue, queueId }: CalledQueue): ChildPoller<TrackedCall> {
    const key = `${queueId} ${queue}`;
    const link = this.#links.get(key) ?? new ChildPoller(this.context, this.deps, { queue, queueId }, this.onEnds);
    this.#links.set(key, link);
    return link;
  }
}

function isLarge({ calls }: StepSummary): boolean {
  return calls.openCount > SMALL_PARENT_CHILDREN_MAX;
}
