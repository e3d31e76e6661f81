/**
 * Lets live readers wait for a topic's next record. Readers at the same tails share one wait per owner. That wait is not cancelled
 * when its readers leave or another owner wakes them: they will usually be back, and cancelling would close a connection.
 */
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
  readonly onFatal: (error: unknown) => void;
}

interface SharedWait {
  readonly readers: Set<() => void>;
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
    const { view, watch } = this.deps;
    const woken = new AbortController();
    const wake = () => woken.abort();
    const joined = this.#waitsFor(tails, listener).map(({ readers }) => readers.add(wake));
    signal.addEventListener("abort", wake, { once: true });
    if (signal.aborted) wake();
    await watch.until(() => view.topics.byId(topic.topicId) !== topic, timeoutMs, woken.signal);
    signal.removeEventListener("abort", wake);
    for (const readers of joined) readers.delete(wake);
  }

  /** Returns waits that are in flight. Routing takes a step per segment, so the readers of a shared page share its result. */
  #waitsFor(tails: readonly ReadPart[], listener: ListenerKind): readonly SharedWait[] {
    const known = this.#byPage.get(tails);
    if (known?.every(({ isOver }) => !isOver)) return known;
    const { ready, delayed } = this.deps.dispatcher.group(tails, listener);
    const waits = ready.map((group) => this.#waitFor(tails, group, listener));
    // A segment is being transferred. The next read finds out where it is.
    if (delayed !== null) waits.push(this.#share(delayed));
    this.#byPage.set(tails, waits);
    return waits;
  }

  #waitFor(tails: readonly ReadPart[], group: PartGroup, listener: ListenerKind): SharedWait {
    const key = group.indexes.map((index) => `${tails[index]?.streamId}:${tails[index]?.from}`).join();
    const wait = this.#byTails.get(key) ?? this.#share(this.#waitAtOwner(tails, group, listener).finally(() => this.#byTails.delete(key)));
    this.#byTails.set(key, wait);
    return wait;
  }

  #share(ended: Promise<unknown>): SharedWait {
    const wait: SharedWait = { readers: new Set(), isOver: false };
    void ended.catch(this.deps.onFatal).then(() => {
      wait.isOver = true;
      for (const wake of wait.readers) wake();
    });
    return wait;
  }

  async #waitAtOwner(parts: readonly ReadPart[], group: PartGroup, listener: ListenerKind): Promise<void> {
    const results = await this.deps.dispatcher.sendGroup("wait", { parts, timeoutMs: OWNER_WAIT_MS }, group, listener);
    if (results.some(({ kind }) => kind !== "done")) await sleep(this.deps.clock, RETRY_MS);
  }
}
