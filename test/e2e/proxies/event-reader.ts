/** Reads a raw event stream incrementally. */
const decoder = new TextDecoder();

export class EventReader {
  readonly #chunks: AsyncIterator<Uint8Array>;
  #text = "";

  private constructor(chunks: AsyncIterator<Uint8Array>) {
    this.#chunks = chunks;
  }

  static async open(url: string, headers: Readonly<Record<string, string>>): Promise<EventReader> {
    // `timeout: false`: Bun would end a fetch that is silent for five minutes.
    const response = await fetch(url, { headers, timeout: false } as RequestInit);
    if (response.status !== 200 || response.body === null) throw new Error(`${url} returned ${response.status}`);
    return new EventReader(response.body[Symbol.asyncIterator]());
  }

  /** Reads until `text` has arrived. Throws if the stream ends first. */
  async until(text: string): Promise<void> {
    while (!this.#text.includes(text)) {
      const { done, value } = await this.#chunks.next();
      if (done) throw new Error(`the event stream ended before ${JSON.stringify(text)} arrived`);
      this.#text += decoder.decode(value, { stream: true });
    }
  }

  /** Reads to the end. */
  async end(): Promise<void> {
    while (!(await this.#chunks.next()).done);
  }
}
