/** Lets live readers at the same position share one read, so that the owners get one message however many readers there are. */
import { SharedCalls } from "../../../lib/async/shared-calls.ts";
import type { Clock } from "../../../lib/clock.ts";
import type { TopicPage, TopicReadRequest } from "../topic-service.ts";

export class SharedPages {
  readonly #reads: SharedCalls<TopicPage>;
  /** The reads that begin at the end of this turn of the event loop. */
  readonly #upcoming = new Map<string, Promise<TopicPage>>();

  constructor(private readonly clock: Clock) {
    this.#reads = new SharedCalls(clock, ({ records }) => records.length > 0);
  }

  /** For the readers that one append wakes. The page may lack the newest records. Its readers then wait again, and are woken at once. */
  get(request: TopicReadRequest, position: string, read: () => Promise<TopicPage>): Promise<TopicPage> {
    return this.#reads.run(keyOf(request, position), read);
  }

  /** For new requests, which must see every acknowledged record. They share only a read that has not begun. */
  getFresh(request: TopicReadRequest, position: string, read: () => Promise<TopicPage>): Promise<TopicPage> {
    const key = keyOf(request, position);
    const known = this.#upcoming.get(key);
    if (known !== undefined) return known;
    const page = new Promise<void>((resolve) => this.clock.soon(resolve)).then(() => {
      this.#upcoming.delete(key);
      return read();
    });
    this.#upcoming.set(key, page);
    return page;
  }
}

function keyOf({ recordsMax, bytesMax, name }: TopicReadRequest, position: string): string {
  return `${position} ${recordsMax} ${bytesMax} ${name}`;
}
