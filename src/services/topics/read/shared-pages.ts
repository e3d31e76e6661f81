/**
 * Lets the live readers that one append wakes share one read, so that the owners get one message however many readers there are.
 * A shared page may lack the newest records. Its readers then wait again, and are woken at once.
 */
import type { Clock } from "../../../lib/clock.ts";
import type { TopicPage, TopicReadRequest } from "../topic-service.ts";

/** Woken readers are served a few at a time, so a page with records is kept for the later ones. */
const KEPT_MS = 100;

export class SharedPages {
  readonly #pages = new Map<string, Promise<TopicPage>>();

  constructor(private readonly clock: Clock) {}

  get(request: TopicReadRequest, position: string, read: () => Promise<TopicPage>): Promise<TopicPage> {
    const key = `${position} ${request.recordsMax} ${request.bytesMax} ${request.name}`;
    const known = this.#pages.get(key);
    if (known !== undefined) return known;
    const page = read();
    const forget = () => void this.#pages.delete(key);
    this.#pages.set(key, page);
    page.then(({ records }) => (records.length === 0 ? forget() : this.clock.schedule(KEPT_MS, forget)), forget);
    return page;
  }
}
