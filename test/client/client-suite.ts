/**
 * The client's test cases as data. They run under `bun test` (`client.ci.test.ts`), Node (`run-node.ts`) and a browser
 * (`run-browser.ts`), so they use only what all three support.
 */
import { DurableStreamsClient, isStreamError, PicoClient, type StreamError, type StreamErrorCode } from "../../src/client/index.ts";
import type { CaseStage, FaultRule, TestProxy, TestServer } from "./case-stage.ts";

export interface CaseContext {
  readonly server: TestServer;
  readonly pico: PicoClient;
  readonly durable: DurableStreamsClient;
  /** A stream name that no other case uses. */
  readonly name: string;
  /** Starts a proxy in front of one of the listeners. It is closed when the case ends. */
  proxy(protocol: "pico" | "durable", rule: FaultRule): Promise<TestProxy>;
  /** Starts a private server, to kill or to run with other flags. It is removed when the case ends. */
  ownServer(flags?: readonly string[]): Promise<TestServer>;
}

export interface ClientCase {
  /** The behaviour and its condition. */
  readonly name: string;
  /** The reason to skip the case in a browser, if any. */
  readonly notInBrowser?: string;
  run(context: CaseContext): Promise<void>;
}

/** Short timeouts, so that every live case sees responses end. */
const FLAGS = ["--long-poll-timeout-sec", "1", "--sse-max-duration-sec", "1"];

/** Only a case that hangs reaches this limit. It is below the runners' limit for a case, whose error does not name the condition. */
export const WAIT_MS_MAX = 100_000;

/** The server that the cases share. */
export class ClientSuite {
  readonly #stage: CaseStage;
  readonly #server: TestServer;
  #names = 0;

  private constructor(stage: CaseStage, server: TestServer) {
    this.#stage = stage;
    this.#server = server;
  }

  static async start(stage: CaseStage): Promise<ClientSuite> {
    return new ClientSuite(stage, await stage.startServer(FLAGS));
  }

  async run(testCase: ClientCase): Promise<void> {
    const cleanups: (() => Promise<void>)[] = [];
    try {
      await testCase.run({
        server: this.#server,
        pico: new PicoClient({ url: this.#server.picoUrl }),
        durable: new DurableStreamsClient({ url: this.#server.durableStreamsUrl }),
        name: `/suite/${this.#names++}`,
        proxy: async (protocol, rule) => {
          const target = protocol === "pico" ? this.#server.picoUrl : this.#server.durableStreamsUrl;
          const proxy = await this.#stage.startProxy(target, rule);
          cleanups.push(() => proxy.close());
          return proxy;
        },
        ownServer: async (flags = []) => {
          const server = await this.#stage.startServer([...FLAGS, ...flags]);
          cleanups.push(() => server.remove());
          return server;
        },
      });
    } finally {
      for (const cleanup of cleanups) await cleanup();
    }
  }

  close(): Promise<void> {
    return this.#server.remove();
  }
}

/** Expects the promise to reject with a `StreamError` of the given code, and returns that error. */
export async function expectError(promise: Promise<unknown>, code: StreamErrorCode): Promise<StreamError> {
  const outcome = await promise.then(
    (value) => ({ value }),
    (error: unknown) => ({ error }),
  );
  if (!("error" in outcome)) throw new Error(`expected ${code}, but it succeeded with ${JSON.stringify(outcome.value)}`);
  if (isStreamError(outcome.error, code)) return outcome.error;
  throw new Error(`expected ${code}, got ${String(outcome.error)}`, { cause: outcome.error });
}

/** Returns the first `count` items and ends the iteration. */
export async function take<T>(items: AsyncIterable<T>, count: number): Promise<T[]> {
  const taken: T[] = [];
  for await (const item of items) {
    taken.push(item);
    if (taken.length >= count) break;
  }
  return taken;
}

export async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  return take(items, Number.POSITIVE_INFINITY);
}
