/** The processes of the example: a node, the backend and a worker. The last two run under Node. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePort } from "../../../scripts/free-port.ts";
import { cleanEnvironment } from "../../support/clean-environment.ts";
import { collectStream } from "../../support/node-logs.ts";
import { CURRENT_PROGRAM } from "../../support/pico-program.ts";
import { freePorts, NodeProcess, type Ports } from "../cluster/node-process.ts";
import { buildExample } from "./build.ts";
import { Gate } from "./gate.ts";

/** No lease of this length runs out because the machine is slow. */
const LONG_LEASE_MS = 300_000;

type Script = "server" | "worker";

export class Application implements AsyncDisposable {
  readonly gate = new Gate();
  readonly #project = mkdtempSync(join(tmpdir(), "pico-ai-chat-"));
  readonly #children = new Map<Script, Bun.Subprocess>();
  readonly #nodePorts: Ports;
  readonly #port: number;
  #node: NodeProcess | null = null;

  private constructor(nodePorts: Ports, port: number) {
    this.#nodePorts = nodePorts;
    this.#port = port;
  }

  /** Starts no process. */
  static async build(): Promise<Application> {
    const application = new Application(await freePorts(), await freePort());
    await buildExample(application.#project);
    return application;
  }

  get url(): string {
    return `http://127.0.0.1:${this.#port}`;
  }

  /** Starts each process that is not running. */
  async start(leaseMs = LONG_LEASE_MS): Promise<void> {
    this.#node ??= await NodeProcess.start({
      program: CURRENT_PROGRAM,
      ports: this.#nodePorts,
      dataDirectory: join(this.#project, "data"),
      logPath: join(this.#project, "node.log"),
    });
    await Promise.all([this.#run("server", {}), this.#run("worker", { LEASE_MS: String(leaseMs) })]);
  }

  /** Sends SIGKILL, and resolves once the process has exited. */
  async kill(name: Script | "node"): Promise<void> {
    if (name === "node") {
      await this.#node?.kill();
      this.#node = null;
      return;
    }
    const child = this.#children.get(name);
    this.#children.delete(name);
    child?.kill("SIGKILL");
    await child?.exited;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([this.kill("server"), this.kill("worker"), this.kill("node")]);
    await this.gate[Symbol.asyncDispose]();
    rmSync(this.#project, { recursive: true, force: true });
  }

  /** Each script prints a line once it is ready. */
  async #run(script: Script, variables: Readonly<Record<string, string>>): Promise<void> {
    if (this.#children.has(script)) return;
    const addresses = { PORT: String(this.#port), PICO_ENDPOINT: `http://127.0.0.1:${this.#nodePorts.pico}`, GATE_URL: this.gate.url };
    const child = Bun.spawn(["node", `dist/${script}.js`], {
      cwd: this.#project,
      env: { ...cleanEnvironment(), ...addresses, ...variables },
      stdio: ["ignore", "pipe", "pipe"],
    });
    this.#children.set(script, child);
    const errors = collectStream(child.stderr);
    const { done } = await child.stdout.getReader().read();
    if (done) throw new Error(`the ${script} exited before it was ready: ${await errors}`);
  }
}
