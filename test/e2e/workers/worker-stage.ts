/** Runs `worker.ts` in `workerd`, with a node of its own behind a gateway that can hold or lose a response. All of it stays on loopback. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { PicoClient, type RetryOptions } from "../../../src/client/index.ts";
import { PICO_HEADERS } from "../../../src/wire/header-names.ts";
import { AUTH, ROOT, settingsIn } from "../../services/auth/secure-cluster.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { installOnce, runTool } from "../interop/clients/install.ts";
import type { Action } from "./worker.ts";

const WORKERD = "workerd@1.20261211.1";

/** Each copy is a service with its own module variables and its own socket. */
function configOf(copies: number): string {
  const names = Array.from({ length: copies }, (_, index) => `copy-${index}`);
  const worker = `(modules = [(name = "worker.js", esModule = embed "worker.js")], compatibilityDate = "2025-06-01")`;
  const services = names.map((name) => `(name = "${name}", worker = ${worker})`);
  const sockets = names.map((name) => `(name = "${name}", address = "127.0.0.1:0", http = (), service = "${name}")`);
  return `
using Workerd = import "/workerd/workerd.capnp";
const config :Workerd.Config = (
  services = [${services.join(", ")}, (name = "internet", network = (allow = ["127.0.0.1/32"]))],
  sockets = [${sockets.join(", ")}],
);`;
}

/** Returns the path of the executable. The package's own command would run it as a child of Node. */
export async function installWorkerd(): Promise<string> {
  const home = await installOnce(WORKERD, (staging) =>
    runTool(["npm", "install", "--prefix", staging, "--ignore-scripts", "--no-audit", "--no-fund", WORKERD]),
  );
  const [path] = new Bun.Glob("node_modules/@cloudflare/workerd-*/bin/workerd").scanSync({ cwd: home, absolute: true });
  if (path === undefined) throw new Error(`${WORKERD} has no executable for this platform`);
  return path;
}

export interface Hold {
  /** Resolves once the node has answered the request. */
  readonly reached: Promise<void>;
  /** Responds at that moment. */
  readonly url: string;
}

export interface StageOptions {
  /** The number of copies of the Worker, which get the calls in rotation. @default 1 */
  readonly copies?: number;
  /** Lets the node keep its data through a restart. @default false */
  readonly isOnDisk?: boolean;
  readonly retry?: RetryOptions;
  /** Replaces the response to the first attempt of each request of a producer with a 502. @default false */
  readonly losesResponses?: boolean;
}

export class WorkerStage {
  /** The method and path of each request that the Worker has sent to the gateway. */
  readonly requests: string[] = [];
  readonly #options: StageOptions;
  readonly #directory = mkdtempSync(join(tmpdir(), "pico-workerd-"));
  readonly #gateway = Bun.serve({ hostname: "127.0.0.1", port: 0, idleTimeout: 0, fetch: (request) => this.#relay(request) });
  #heldPattern: RegExp | null = null;
  #reached = Promise.withResolvers<void>();
  #process: Bun.Subprocess | null = null;
  #urls: string[] = [];
  #callCount = 0;
  /** Null while the node is stopped. */
  #node: MemoryNode | null = null;
  /** The gateway waits for this, so that a slow start does not use up the Worker's retries. */
  #starting: Promise<unknown> = Promise.resolve();
  readonly #seenStamps = new Set<string>();

  private constructor(options: StageOptions) {
    this.#options = options;
  }

  static async start(workerd: string, options: StageOptions = {}): Promise<WorkerStage> {
    const stage = new WorkerStage(options);
    try {
      await stage.startNode();
      await stage.client.queue("jobs").create();
      await stage.client.stream("/stream").create();
      await stage.client.topic("/topic").create({ partitions: 4 });
      await stage.#spawn(workerd);
      return stage;
    } catch (error) {
      await stage[Symbol.asyncDispose]();
      throw error;
    }
  }

  /** A client that goes to the node directly. */
  get client(): PicoClient {
    return new PicoClient({ url: this.#runningNode.pico, token: ROOT });
  }

  async startNode(): Promise<void> {
    const settings = this.#options.isOnDisk === true ? settingsIn(this.#directory) : { auth: AUTH };
    this.#starting = MemoryNode.start(settings).then((node) => {
      this.#node = node;
    });
    await this.#starting;
  }

  /** Stops the node gracefully. The gateway then responds with 502. */
  async stopNode(): Promise<void> {
    const node = this.#node;
    this.#node = null;
    await node?.[Symbol.asyncDispose]();
  }

  /** Throws unless the Worker responds with 200. */
  async call(action: Action, query: Readonly<Record<string, string>> = {}, signal: AbortSignal | null = null): Promise<unknown> {
    const url = this.#urls[this.#callCount++ % this.#urls.length];
    const response = await fetch(`${url}/${action}?${new URLSearchParams(query)}`, { signal });
    if (!response.ok) throw new Error(`${action} got status ${response.status}: ${await response.text()}`);
    return response.json();
  }

  /** Calls a route of the Worker's chat. */
  chat(route: "start" | "resume" | "stop", value = ""): Promise<Response> {
    return fetch(`${this.#urls[this.#callCount++ % this.#urls.length]}/chat/${route}?value=${value}`);
  }

  /** The next request whose method and path match takes effect, but never gets its response. */
  hold(pattern: RegExp): Hold {
    this.#heldPattern = pattern;
    this.#reached = Promise.withResolvers();
    return { reached: this.#reached.promise, url: `${this.#gateway.url.origin}/reached` };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#process?.kill("SIGKILL");
    await this.#process?.exited;
    void this.#gateway.stop(true);
    await this.stopNode();
    rmSync(this.#directory, { recursive: true, force: true });
  }

  get #runningNode(): MemoryNode {
    if (this.#node === null) throw new Error("the node is stopped");
    return this.#node;
  }

  async #spawn(workerd: string): Promise<void> {
    const { copies = 1, retry = {} } = this.#options;
    const { origin } = this.#gateway.url;
    const define = {
      PICO_URL: JSON.stringify(origin),
      DURABLE_STREAMS_URL: JSON.stringify(this.#runningNode.durableStreams),
      TOKEN_URL: JSON.stringify(`${origin}/token`),
      RETRY: JSON.stringify(retry),
    };
    await Bun.build({ entrypoints: [join(import.meta.dir, "worker.ts")], target: "browser", outdir: this.#directory, define });
    writeFileSync(join(this.#directory, "config.capnp"), configOf(copies));
    const child = Bun.spawn([workerd, "serve", "config.capnp", "--control-fd=1"], {
      cwd: this.#directory,
      stdout: "pipe",
      stderr: "inherit",
    });
    this.#process = child;
    let output = "";
    for await (const chunk of child.stdout.values({ preventCancel: true })) {
      output += Buffer.from(chunk).toString();
      this.#urls = Array.from(output.matchAll(/"port":(\d+)\D/g), ([, port]) => `http://127.0.0.1:${port}`);
      if (this.#urls.length === copies) return;
    }
    throw new Error(`workerd exited before it listened: ${output}`);
  }

  async #relay(request: Request): Promise<Response> {
    const { pathname, search } = new URL(request.url);
    if (pathname === "/reached") return this.#reached.promise.then(() => new Response());
    const { method, headers } = request;
    const line = `${method} ${pathname}`;
    this.requests.push(line);
    const isHeld = this.#heldPattern?.test(line) === true;
    if (isHeld) this.#heldPattern = null;
    const body = request.body === null ? null : await request.bytes();
    const response = pathname === "/token" ? new Response(ROOT) : await this.#forward(pathname + search, { method, headers, body });
    if (!isHeld) return this.#isResponseLost(headers) ? badGateway() : response;
    this.#reached.resolve();
    return new Promise(() => {});
  }

  async #forward(path: string, init: RequestInit): Promise<Response> {
    await this.#starting;
    if (this.#node === null) return badGateway();
    return fetch(this.#node.pico + path, { ...init, decompress: false }).catch(badGateway);
  }

  #isResponseLost(headers: Headers): boolean {
    const { producerId, producerEpoch, producerSeq } = PICO_HEADERS;
    if (this.#options.losesResponses !== true || !headers.has(producerId)) return false;
    const stamp = [producerId, producerEpoch, producerSeq].map((name) => headers.get(name)).join(" ");
    const isFirstAttempt = !this.#seenStamps.has(stamp);
    this.#seenStamps.add(stamp);
    return isFirstAttempt;
  }
}

function badGateway(): Response {
  return new Response("bad gateway", { status: 502 });
}
