/**
 * Lets live readers wait for a topic's next record. Readers at the same tails share one wait per owner. That wait is not cancelled
 * when its readers leave or another owner wakes them: they will usually be back, and cancelling would close a connection.
 * The exception is in `waitForAny`.
 */
import { Wakeup } from "../../../lib/async/wakeup.ts";
import { type Clock, sleep } from "../../../lib/clock.ts";
import type { View } from "../../../metadata/state/view.ts";
import type { ListenerKind } from "../../ownership/router.ts";
import type { Dispatcher, PartGroup } from "../segments/dispatcher.ts";
import type { ReadPart } from "../segments/messages.ts";
import type { TopicPage } from "../topic-service.ts";
import type { ViewWatch } from "../view-watch.ts";

/** How long an owner waits before it replies that nothing has happened. */
const OWNER_WAIT_MS = 20_000;
/** The pause after a wait that failed, so that readers do not spin. */
const RETRY_MS = 100;

export interface TopicWaitsDeps {
  readonly clock: Clock;
  readonly view: View;
  readonly watch: ViewWatch;
  readonly dispatcher: Dispatcher;
  /** Aborts when the node stops. */
  readonly stopping: AbortSignal;
  readonly onFatal: (error: unknown) => void;
}

interface SharedWait {
  readonly readers: Set<() => void>;
  readonly cancel: (() => void) | null;
  isOver: boolean;
}

export class TopicWaits {
  /** The waits in flight, by their segments and offsets. */
  readonly #byTails = new Map<string, SharedWait>();
  readonly #byPage = new WeakMap<readonly ReadPart[], readonly SharedWait[]>();

  constructor(private readonly deps: TopicWaitsDeps) {}

  async wait(
    { topic, tails }: Pick<TopicPage, "topic" | "tails">,
    listener: ListenerKind,
    timeoutMs: number,
    signal: AbortSignal,
  ): Promise<void> {
    const { clock, view, watch } = this.deps;
    using wakeup = new Wakeup<true>(signal);
    using _watch = watch.wakeWhen(() => view.topics.byId(topic.topicId) !== topic, wakeup);
    const joined = this.#waitsFor(tails, listener).map(({ readers }) => readers.add(wakeup.wake));
    await wakeup.wait(clock, timeoutMs);
    for (const readers of joined) readers.delete(wakeup.wake);
  }

  /**
   * Like `wait`, for any set of streams. A reader that gives up may never be back with the same set, so the waits that it leaves without
   * readers are cancelled. They would otherwise pile up during rebalances.
   */
  async waitForAny(tails: readonly ReadPart[], listener: ListenerKind, timeoutMs: number, signal: AbortSignal): Promise<void> {
    using wakeup = new Wakeup(signal);
    const waits = this.#waitsFor(tails, listener);
    for (const { readers } of waits) readers.add(wakeup.wake);
    if (!signal.aborted) await wakeup.wait(this.deps.clock, timeoutMs);
    const hasGivenUp = waits.every(({ isOver }) => !isOver);
    for (const { readers, cancel } of waits) {
      readers.delete(wakeup.wake);
      if (hasGivenUp && readers.size === 0) cancel?.();
    }
  }

  /** Returns waits that are in flight. Routing takes a step per segment, so the readers of a shared page share its result. */
  #waitsFor(tails: readonly ReadPart[], listener: ListenerKind): readonly SharedWait[] {
    const known = this.#byPage.get(tails);
    if (known?.every(({ isOver }) => !isOver)) return known;
    const { ready, delayed } = this.deps.dispatcher.group(tails, listener);
    const waits = ready.map((group) => this.#waitFor(tails, group, listener));
    // A segment is being transferred. The next read finds out where it is.
    if (delayed !== null) waits.push(this.#share(delayed, null));
    this.#byPage.set(tails, waits);
    return waits;
  }

  #waitFor(tails: readonly ReadPart[], group: PartGroup, listener: ListenerKind): SharedWait {
    const key = group.indexes.map((index) => `${tails[index]?.streamId}:${tails[index]?.from}`).join();
    const known = this.#byTails.get(key);
    if (known !== undefined) return known;
    const { stopping } = this.deps;
    const cancelled = new AbortController();
    const cancel = (): void => cancelled.abort();
    stopping.addEventListener("abort", cancel, { once: true });
    if (stopping.aborted) cancel();
    const ended = this.#waitAtOwner(tails, group, listener, cancelled.signal).finally(() => {
      stopping.removeEventListener("abort", cancel);
      this.#byTails.delete(key);
    });
    const wait = this.#share(ended, cancel);
    this.#byTails.set(key, wait);
    return wait;
  }

  #share(ended: Promise<unknown>, cancel: SharedWait["cancel"]): SharedWait {
    const wait: SharedWait = { readers: new Set(), cancel, isOver: false };
    void ended.catch(this.deps.onFatal).then(() => {
      wait.isOver = true;
      for (const wake of wait.readers) wake();
    });
    return wait;
  }

  async #waitAtOwner(parts: readonly ReadPart[], group: PartGroup, listener: ListenerKind, signal: AbortSignal): Promise<void> {
    const results = await this.deps.dispatcher.sendGroup("wait", { parts, timeoutMs: OWNER_WAIT_MS }, group, listener, null, signal);
    if (results.some(({ kind }) => kind !== "done")) await sleep(this.deps.clock, RETRY_MS);
  }
}
