/** Requests and commands for the tests of `pico copy`, against nodes in the test's process. */
import { expect } from "bun:test";
import { runProgram } from "../../../src/cli/program.ts";
import { withQuery } from "../../../src/client/core/stream/stream-path.ts";
import type { JsonObject } from "../../../src/lib/encoding/json-value.ts";
import { systemRandom } from "../../../src/lib/random.ts";
import { startNode } from "../../../src/node/node.ts";
import { PayloadRequests } from "../../services/payloads/payload-cluster.ts";
import { FakeProcess } from "../fake-process.ts";

export interface ReadRecord {
  readonly seq: number;
  readonly timestamp: number;
  readonly event_time?: number;
  readonly key?: string;
  readonly body?: string | null;
  readonly payload?: { readonly url: string };
}

export interface CommandEnd {
  readonly exitCode: number;
  readonly output: string;
  readonly errors: string;
}

export class Server {
  readonly payloads: PayloadRequests;

  constructor(readonly url: string) {
    this.payloads = new PayloadRequests(url);
  }

  /** Runs a command with this server as its endpoint. */
  async pico(words: readonly string[], environment: Record<string, string> = {}): Promise<CommandEnd> {
    const self = new FakeProcess({ environment: { PICO_ENDPOINT: this.url, ...environment } });
    const exitCode = await runProgram(words, Object.assign(self, { random: systemRandom, startNode }));
    return { exitCode, output: self.outputText, errors: self.errorText };
  }

  /** Returns the output. */
  async succeed(...words: string[]): Promise<string> {
    const end = await this.pico(words);
    expect(end).toMatchObject({ exitCode: 0 });
    return end.output;
  }

  /** Runs the lines of `pico` commands in `script`, which a shell splits into words. */
  async follow(script: string): Promise<void> {
    const shell = Bun.spawn(["sh", "-c", `pico() { printf '%s\\t' "$@"; echo; }\n${script}`]);
    const lines = (await shell.stdout.text()).trimEnd().split("\n");
    for (const line of lines) await this.succeed(...line.trimEnd().split("\t"));
  }

  request(method: string, path: string, document?: object): Promise<Response> {
    return fetch(this.url + path, { method, ...(document && { body: JSON.stringify(document) }) });
  }

  /** Returns the document of a successful response. */
  async json(method: string, path: string, document?: object): Promise<JsonObject> {
    const response = await this.request(method, path, document);
    const text = await response.text();
    if (!response.ok) throw new Error(`${method} ${path}: ${response.status} ${text}`);
    return text === "" ? {} : JSON.parse(text);
  }

  /** A body such as `key=value` gets that key. */
  async append(path: string, ...texts: string[]): Promise<void> {
    const records = texts.map((body) => ({ key: body.includes("=") ? body.split("=")[0] : null, body }));
    const headers = { "content-type": "application/vnd.picomq.batch+json" };
    expect((await fetch(this.url + path, { method: "POST", headers, body: JSON.stringify({ records }) })).status).toBe(200);
  }

  async records(path: string): Promise<ReadRecord[]> {
    const response = await fetch(this.url + withQuery(path, { since: 0, bytes: 0 }));
    expect(response.status).toBe(200);
    return (await response.json()) as ReadRecord[];
  }

  async bodies(path: string): Promise<unknown[]> {
    return (await this.records(path)).map(({ body }) => body);
  }

  /** The trim point and the tail. */
  async extent(path: string): Promise<number[]> {
    const { headers } = await this.request("HEAD", path);
    return [Number(headers.get("pico-start-seq")), Number(headers.get("pico-next-seq"))];
  }
}

/** Returns the commands that a refusal prints under the heading that starts with `purpose`. */
export function remedyOf({ exitCode, errors }: CommandEnd, purpose: string): string {
  expect(exitCode).toBe(1);
  const block = new RegExp(`^${purpose}.*:\\n((?: {2}.*\\n)+)`, "m").exec(errors)?.[1];
  if (block === undefined) throw new Error(`no remedy "${purpose}" in: ${errors}`);
  return block;
}

/** Gets a function that passes the request on, with its own body or another, and the body. */
type Intercept = (pass: (body?: string) => Promise<Response>, body: string) => Promise<Response>;

/** Passes requests on to `url`. Copy requests that have records go through `intercept`. */
export function proxyTo(url: string, intercept: Intercept): Disposable & { url: string } {
  const server = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    async fetch(request) {
      const { pathname, search } = new URL(request.url);
      const { method } = request;
      const body = await request.text();
      const headers = new Headers(request.headers);
      headers.delete("host");
      headers.set("accept-encoding", "identity");
      headers.delete("content-length");
      const pass = (sent = body) => fetch(url + pathname + search, { method, headers, ...(sent !== "" && { body: sent }) });
      return pathname.startsWith("/_sys/copy") && !body.includes('"records":[]') ? intercept(pass, body) : pass();
    },
  });
  return { url: server.url.origin, [Symbol.dispose]: () => void server.stop(true) };
}
