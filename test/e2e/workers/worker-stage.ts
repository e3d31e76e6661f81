/** Runs `worker.ts` in `workerd`, with a node of its own behind a gateway that can hold a response. All of it stays on loopback. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { PicoClient } from "../../../src/client/index.ts";
import { AUTH, ROOT } from "../../services/auth/secure-cluster.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { installOnce, runTool } from "../interop/clients/install.ts";
import type { Action } from "./worker.ts";

const WORKERD = "workerd@1.20261211.1";

const CONFIG = `
using Workerd = import "/workerd/workerd.capnp";
const config :Workerd.Config = (
  services = [
    (name = "main", worker = (modules = [(name = "worker.js", esModule = embed "worker.js")], compatibilityDate = "2025-06-01")),
    (name = "internet", network = (allow = ["127.0.0.1/32"])),
  ],
  sockets = [(name = "http", address = "127.0.0.1:0", http = (), service = "main")],
);`;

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

export class WorkerStage {
  /** A client that goes to the node directly. */
  readonly client: PicoClient;
  /** The method and path of each request that the Worker has sent to the gateway. */
  readonly requests: string[] = [];
  readonly #node: MemoryNode;
  readonly #directory = mkdtempSync(join(tmpdir(), "pico-workerd-"));
  readonly #gateway = Bun.serve({ hostname: "127.0.0.1", port: 0, idleTimeout: 0, fetch: (request) => this.#relay(request) });
  #heldPattern: RegExp | null = null;
  #reached = Promise.withResolvers<void>();
  #process: Bun.Subprocess | null = null;
  #url = "";

  private constructor(node: MemoryNode) {
    this.#node = node;
    this.client = new PicoClient({ url: node.pico, token: ROOT });
  }

  static async start(workerd: string): Promise<WorkerStage> {
    const stage = new WorkerStage(await MemoryNode.start({ auth: AUTH }));
    try {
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

  /** Throws unless the Worker responds with 200. */
  async call(action: Action, query: Readonly<Record<string, string>> = {}, signal: AbortSignal | null = null): Promise<unknown> {
    const response = await fetch(`${this.#url}/${action}?${new URLSearchParams(query)}`, { signal });
    if (!response.ok) throw new Error(`${action} got status ${response.status}: ${await response.text()}`);
    return response.json();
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
    await this.#node[Symbol.asyncDispose]();
    rmSync(this.#directory, { recursive: true, force: true });
  }

  async #spawn(workerd: string): Promise<void> {
    const { origin } = this.#gateway.url;
    const define = {
      PICO_URL: JSON.stringify(origin),
      DURABLE_STREAMS_URL: JSON.stringify(this.#node.durableStreams),
      TOKEN_URL: JSON.stringify(`${origin}/token`),
    };
    await Bun.build({ entrypoints: [join(import.meta.dir, "worker.ts")], target: "browser", outdir: this.#directory, define });
    writeFileSync(join(this.#directory, "config.capnp"), CONFIG);
    const child = Bun.spawn([workerd, "serve", "config.capnp", "--control-fd=1"], {
      cwd: this.#directory,
      stdout: "pipe",
      stderr: "inherit",
    });
    this.#process = child;
    let output = "";
    for await (const chunk of child.stdout.values({ preventCancel: true })) {
      output += Buffer.from(chunk).toString();
      const port = /"port":(\d+)\D/.exec(output)?.[1];
      if (port === undefined) continue;
      this.#url = `http://127.0.0.1:${port}`;
      return;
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
    const response =
      pathname === "/token"
        ? new Response(ROOT)
        : await fetch(this.#node.pico + pathname + search, { method, headers, body, decompress: false });
    if (!isHeld) return response;
    this.#reached.resolve();
    return new Promise(() => {});
  }
}
