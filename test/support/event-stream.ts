/** Reads server-sent events as a browser does: each event is decoded separately. */
import { SseParser } from "../../src/client/live/sse-parser.ts";

export class EventReader {
  readonly #parser = new SseParser();
  readonly #events: { name: string; text: string }[] = [];
  readonly #reader;
  /** Everything received, for assertions on ids. */
  raw = "";

  private constructor(readonly response: Response) {
    this.#reader = response.body?.getReader();
  }

  static async open(url: string, headers: Record<string, string> = {}, tls: { ca?: string } = {}) {
    return new EventReader(await fetch(url, { headers, tls }));
  }

  /** Reads up to the next control event. Returns null if the response ends first. */
  async nextPage() {
    let data = "";
    for (;;) {
      const event = this.#events.shift();
      if (event?.name === "control") return { data, control: JSON.parse(event.text) };
      if (event !== undefined) {
        data += event.text;
        continue;
      }
      const chunk = await this.#reader?.read();
      if (chunk?.value === undefined) return null;
      this.raw += Buffer.from(chunk.value).toString();
      this.#events.push(...this.#parser.push(chunk.value).map(({ name, data }) => ({ name, text: Buffer.from(data).toString() })));
    }
  }

  async close() {
    await this.#reader?.cancel();
  }
}
