/** Assembles pages from an event stream. A page is a `control` event and the `data` event before it, if any. */

import type { StreamingResponse } from "../http/transport.ts";
import type { PageEvents } from "./live-reader.ts";
import type { SseEvent, SseParser } from "./sse-parser.ts";

export const EVENT_STREAM = { accept: "text/event-stream" } as const;

export class SsePages<SomePage> implements PageEvents<SomePage> {
  readonly #response: StreamingResponse;
  readonly #parser: SseParser;
  readonly #toPage: (data: SseEvent | null, control: SseEvent) => SomePage;
  /** Events parsed but not yet consumed: at most those that one network chunk completed. */
  #events: SseEvent[] = [];
  #data: SseEvent | null = null;

  constructor(response: StreamingResponse, parser: SseParser, toPage: (data: SseEvent | null, control: SseEvent) => SomePage) {
    this.#response = response;
    this.#parser = parser;
    this.#toPage = toPage;
  }

  /** Drops data whose control event never arrived, because only the control event gives the position after it. */
  async next(): Promise<SomePage | null> {
    for (;;) {
      const event = this.#events.shift();
      if (event === undefined) {
        const chunk = await this.#response.read();
        if (chunk === null) return null;
        this.#events = this.#parser.push(chunk);
      } else if (event.name === "data") {
        this.#data = event;
      } else if (event.name === "control") {
        const data = this.#data;
        this.#data = null;
        return this.#toPage(data, event);
      }
    }
  }

  close(): void {
    this.#response.close();
  }
}
