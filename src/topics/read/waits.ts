/**
 * Lets live readers wait for a topic's next record. Readers at the same tails share one wait per owner. That wait is not cancelled
 * when its readers leave or another owner wakes them: they will usually be back, and cancelling would close a connection.
 */
import { type Clock, sleep } from "../../lib/clock.ts";
import type { View } from "../../metadata/state/view.ts";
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
  readonly onFatal: (error: unknown) => void;
}

export class TopicWaits {
  /** The readers of each wait in flight, by its segments and offsets. */
  readonly #readers = new Map<string, Set<() => void>>();

  constructor(private readonly deps: TopicWaitsDeps) {}

  async wait(
    { topic, tails }: Pick<TopicPage, "topic" | "tails">,
    listener: ListenerKind,
    timeoutMs: number,
    signal: AbortSignal,
  ): Promise<void> {
    const { view, watch, dispatcher } = this.deps;
    const { ready, delayed } = dispatcher.group(tails, listener);
    const woken = new AbortController();
    const wake = () => woken.abort();
    const joined = ready.map((group) => this.#readersOf(tails, group, listener).add(wake));
    // A segment is being transferred. The next read finds out where it is.
    void delayed?.then(wake, wake);
    signal.addEventListener("abort", wake, { once: true });
    if (signal.aborted) wake();
    await watch.until(() => view.topics.byId(topic.topicId) !== topic, timeoutMs, woken.signal);
    signal.removeEventListener("abort", wake);
    for (const readers of joined) readers.delete(wake);
  }

  #readersOf(tails: readonly ReadPart[], group: PartGroup, listener: ListenerKind): Set<() => void> {
    const key = group.indexes.map((index) => `${tails[index]?.streamId}:${tails[index]?.from}`).join();
    const known = this.#readers.get(key);
    if (known !== undefined) return known;
    const readers = new Set<() => void>();
    this.#readers.set(key, readers);
    void this.#waitAtOwner(tails, group, listener)
      .catch(this.deps.onFatal)
      .then(() => {
        this.#readers.delete(key);
        for (const wake of readers) wake();
      });
    return readers;
  }

  async #waitAtOwner(parts: readonly ReadPart[], group: PartGroup, listener: ListenerKind): Promise<void> {
    const results = await this.deps.dispatcher.sendGroup("wait", { parts, timeoutMs: OWNER_WAIT_MS }, group, listener);
    if (results.some(({ kind }) => kind !== "done")) await sleep(this.deps.clock, RETRY_MS);
  }
}
