/** A relay on a real node, with a clock that the test moves and requests that it can break. */
import { type ClientOptions, type Fetch, PicoClient, type RelayStartOptions } from "../../../src/client/index.ts";
import { eventually } from "../../support/eventually.ts";
import { advanceUntil, ManualClock } from "../../support/manual-clock.ts";
import type { MemoryNode } from "../../support/memory-node.ts";

/** Longer than any test moves the clock, so that no request times out however slow the machine is. */
const NEVER_MS = 2 ** 30;

let streamCount = 0;

export function newName(): string {
  return `/chats/${streamCount++}`;
}

/** One process of an application. Each has its own clock, so a backend whose clock is not moved is one that has died. */
export class Backend {
  readonly clock = new ManualClock(Date.now());
  readonly client: PicoClient;
  readonly requests: string[] = [];
  readonly errors: unknown[] = [];
  /** The number of event streams that are open. */
  liveReads = 0;
  /** Replaces a request, and may send it with `send`. */
  intercept: (line: string, send: () => Promise<Response>, headers: Headers, signal: AbortSignal) => Promise<Response> = (_line, send) =>
    send();
  #inFlight = 0;

  constructor(node: MemoryNode, limits: Partial<ClientOptions> = { timeoutMs: NEVER_MS, silenceMs: NEVER_MS }) {
    this.client = new PicoClient({ url: node.pico, ...limits, seams: { clock: this.clock, fetch: this.#fetch } });
  }

  start(name: string, source: Source, options: RelayStartOptions = {}): Promise<Response> {
    const onError = (error: unknown) => void this.errors.push(error);
    const waitUntil = (run: Promise<void>) => void run.then(() => source.finished.resolve());
    return this.client.relay(name).start(source.produce, { onError, waitUntil, ...options });
  }

  /** Moves the clock in small steps, and lets each step's requests finish. */
  async pass(ms: number): Promise<void> {
    for (let left = ms; left > 0; left -= 250) {
      await this.settle();
      await this.clock.advance(Math.min(250, left));
    }
    await this.settle();
  }

  /** Moves the clock until the promise has settled. */
  async passUntil<T>(promise: Promise<T>): Promise<T> {
    let isSettled = false;
    const settled = promise.finally(() => {
      isSettled = true;
    });
    settled.catch(() => {});
    await advanceUntil({ advance: (ms) => this.pass(ms) }, () => isSettled, { stepMs: 250, limitMs: NEVER_MS });
    return settled;
  }

  async settle(): Promise<void> {
    do await Bun.sleep(1);
    while (this.#inFlight > 0);
  }

  readonly #fetch: Fetch = async (url, init) => {
    const { pathname, search } = new URL(url);
    const line = `${init.method} ${pathname}${search}`;
    this.requests.push(line);
    const send = async (): Promise<Response> => {
      this.#inFlight += 1;
      try {
        const response = await fetch(url, init);
        if (!search.includes("live=sse")) return new Response(response.status === 204 ? null : await response.bytes(), response);
        this.liveReads += 1;
        init.signal.addEventListener("abort", () => this.liveReads--);
        return response;
      } finally {
        this.#inFlight -= 1;
      }
    };
    return this.intercept(line, send, init.headers, init.signal);
  };
}

/** A source whose values the test pushes. Like a model's SDK, it ends without an error after an abort, unless it `ignoresAbort`. */
export class Source {
  signal: AbortSignal | null = null;
  /** Resolves with the promise that `waitUntil` got. */
  readonly finished = Promise.withResolvers<void>();
  wasReadToEnd = false;
  #controller!: ReadableStreamDefaultController<unknown>;
  readonly #values = new ReadableStream<unknown>({
    start: (controller) => {
      this.#controller = controller;
    },
  });

  constructor(private readonly ignoresAbort = false) {}

  readonly produce = (signal: AbortSignal): AsyncIterable<unknown> => {
    this.signal = signal;
    if (!this.ignoresAbort) signal.addEventListener("abort", () => this.end());
    return this.#iterate();
  };

  push(...values: unknown[]): this {
    for (const value of values) this.#controller.enqueue(value);
    return this;
  }

  end(): this {
    try {
      this.#controller.close();
    } catch {
      // It has ended before.
    }
    return this;
  }

  fail(error: unknown): void {
    this.#controller.error(error);
  }

  async *#iterate(): AsyncGenerator<unknown> {
    yield* this.#values;
    this.wasReadToEnd = true;
  }
}

/** Reads a response as a page would. */
export class Page {
  /** The data of each event so far. */
  readonly events: string[] = [];
  commentCount = 0;
  /** Resolves with all events at the end of the response. */
  readonly ended: Promise<string[]>;
  readonly #reader: ReadableStreamDefaultReader<Uint8Array>;

  constructor(response: Response) {
    if (response.body === null) throw new Error(`the response has the status ${response.status}`);
    this.#reader = response.body.getReader();
    this.ended = this.#read();
  }

  async shows(count: number): Promise<void> {
    await eventually(() => this.events.length >= count);
  }

  leave(): Promise<void> {
    return this.#reader.cancel();
  }

  async #read(): Promise<string[]> {
    const decoder = new TextDecoder();
    let unfinished = "";
    for (let chunk = await this.#reader.read(); !chunk.done; chunk = await this.#reader.read()) {
      const events = (unfinished + decoder.decode(chunk.value, { stream: true })).split("\n\n");
      unfinished = events.pop() ?? "";
      for (const event of events) {
        if (event === ":") this.commentCount += 1;
        else this.events.push(event.replace(/^data: /, ""));
      }
    }
    return this.events;
  }
}

export function errorEvent(errorText: string): string {
  return JSON.stringify({ type: "error", errorText });
}

/** Each record as `key body`, without the ids of runs. */
export function storedRecords(node: MemoryNode, name: string): Promise<string[]> {
  return Array.fromAsync(new PicoClient({ url: node.pico }).stream(name).records({ live: "off" }), (record) => {
    const key = record.key === null ? null : Buffer.from(record.key).toString();
    return key === "start" || key === "continue" ? key : [key, record.text()].filter((part) => part !== null).join(" ");
  });
}
