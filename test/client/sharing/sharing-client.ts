/** A client of real nodes, with a clock that the test moves and shared requests that it can see and break. */
import { type Fetch, type FetchInit, PicoClient, type PicoClientOptions, type PicoStream } from "../../../src/client/index.ts";
import { MANY_APPENDS_PATH, readAppendEntries } from "../../../src/wire/many-streams.ts";
import { ROOT } from "../../services/auth/secure-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { ManualClock, quiet } from "../../support/manual-clock.ts";

export interface SeenAppend {
  readonly origin: string;
  /** `ordinary`, `probe`, or `shared 3` for a request with three entries. */
  readonly kind: string;
}

type Intercept = (send: () => Promise<Response>, seen: SeenAppend, init: FetchInit) => Promise<Response> | Response;

export class SharingClient {
  readonly clock = new ManualClock(Date.now());
  readonly client: PicoClient;
  /** Replaces the requests to the shared route, including probes. */
  intercept: Intercept = (send) => send();
  /** A token that `fetch` adds to each request. */
  addedToken: string | null = null;
  readonly bodyLengths: number[] = [];
  #seen: SeenAppend[] = [];
  #openProbes = 0;

  constructor(url: string, options: Partial<PicoClientOptions> = {}) {
    // Retries need no help from the test.
    const schedule = (delayMs: number, run: () => void) => {
      if (delayMs > 0) return this.clock.schedule(delayMs, run);
      const handle = setTimeout(run);
      return { cancel: () => clearTimeout(handle) };
    };
    const clock = { nowMs: () => this.clock.nowMs(), monotonicMs: () => this.clock.monotonicMs(), schedule };
    this.client = new PicoClient({ url, token: ROOT, retry: { pauseMsMin: 0 }, ...options, seams: { clock, fetch: this.#fetch } });
  }

  /** Returns a client that knows that the server has the route. */
  static async probed(url: string, options: Partial<PicoClientOptions> = {}): Promise<SharingClient> {
    const sharing = new SharingClient(url, options);
    await sharing.appendToEach(await sharing.newStreams(2));
    return sharing;
  }

  /** Each is open on its node, and has the record `first`. */
  async newStreams(count: number): Promise<PicoStream[]> {
    const streams = Array.from({ length: count }, () => this.client.stream(`/shared/ü ${crypto.randomUUID()}`));
    await Promise.all(streams.map((stream) => stream.append("first", { create: true })));
    this.takeSeen();
    return streams;
  }

  /** Appends to all at once, and returns the kinds of the requests. */
  async appendToEach(streams: readonly PicoStream[], body = "next"): Promise<string[]> {
    await Promise.all(streams.map((stream) => stream.append(body)));
    await this.probesEnded();
    return this.takeKinds();
  }

  async probesEnded(): Promise<void> {
    await eventually(() => this.#openProbes === 0);
    await quiet();
  }

  takeSeen(): SeenAppend[] {
    return this.#seen.splice(0);
  }

  takeKinds(): string[] {
    return this.takeSeen().map(({ kind }) => kind);
  }

  readonly #fetch: Fetch = async (url, init) => {
    if (this.addedToken !== null) init.headers.set("authorization", `Bearer ${this.addedToken}`);
    this.bodyLengths.push(init.body?.length ?? 0);
    const { origin, pathname } = new URL(url);
    if (!pathname.endsWith(MANY_APPENDS_PATH)) {
      if (init.method === "POST") this.#seen.push({ origin, kind: "ordinary" });
      return fetch(url, init);
    }
    const count = readAppendEntries(init.body ?? new Uint8Array()).length;
    const seen = { origin, kind: count === 0 ? "probe" : `shared ${count}` };
    this.#seen.push(seen);
    if (count === 0) this.#openProbes += 1;
    try {
      const response = await this.intercept(() => fetch(url, init), seen, init);
      return new Response(await response.bytes(), response);
    } finally {
      if (count === 0) this.#openProbes -= 1;
    }
  };
}

export async function textsOf(stream: PicoStream): Promise<string[]> {
  return (await Array.fromAsync(stream.records({ live: "off" }))).map((record) => record.text());
}

export function failureOf(call: Promise<unknown>): Promise<unknown> {
  return call.then(
    () => "no failure",
    (error) => error,
  );
}
