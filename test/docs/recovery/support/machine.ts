/**
 * The machine on which a runbook's accident happens. Its shell has `pico` on the path and the node's settings in the environment.
 * The pages name fixed directories and the default ports, for which it has a temporary directory and free ports.
 */
import { closeSync, mkdirSync, openSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { freePort } from "../../../../scripts/free-port.ts";
import type { MinioServer } from "../../../../scripts/minio.ts";
import type { PostgresServer } from "../../../../scripts/postgres.ts";
import { RUNTIME_SETTINGS } from "../../../support/clean-environment.ts";
import { eventually } from "../../../support/eventually.ts";
import { CURRENT_PROGRAM_IN_SHELL } from "../../../support/pico-program.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";

export const DATA_DIRECTORY = "/var/lib/pico";
const ARCHIVE = "/mnt/backup/pico";

const DIRECTORIES = ["/var/lib/", "/mnt/"];
/** The stream and admin listeners of a first and a second node. */
const PORTS = [4437, 9090, 4447, 9082];
const WAIT_MS_MAX = 120_000;

/** A shell that runs a script, or the node that has replaced it. */
export class Process {
  constructor(
    private readonly child: Bun.Subprocess,
    private readonly readOutput: () => string,
  ) {}

  /** Its stdout and stderr so far, with the directories and ports that the pages use. */
  get output(): string {
    return this.readOutput();
  }

  get exited(): Promise<number> {
    return this.child.exited;
  }

  /** Null while the process is running. */
  get exitCode(): number | null {
    return this.child.exitCode;
  }

  get isRunning(): boolean {
    return this.child.exitCode === null && this.child.signalCode === null;
  }

  /** Resolves once the output has the text, or the process has exited. */
  whenPrinted(text: string): Promise<void> {
    return eventually(`a process prints "${text}"`, async () => !this.isRunning || this.output.includes(text), WAIT_MS_MAX);
  }

  /** Returns the exit code. */
  stop(signal: "SIGTERM" | "SIGKILL" = "SIGTERM"): Promise<number> {
    this.child.kill(signal);
    return this.exited;
  }
}

export class Machine {
  /** Changes apply to the processes that start afterwards. */
  readonly environment: Record<string, string>;
  /** Pairs of a text on the pages and what stands for it here. */
  readonly #aliases: [shown: string, real: string][] = [];
  readonly #processes: Process[] = [];
  #node: Process | null = null;

  private constructor(
    private readonly root: string,
    private readonly cleanup: AsyncDisposableStack,
  ) {
    this.environment = {
      ...RUNTIME_SETTINGS,
      PATH: `${root}:${process.env.PATH ?? ""}`,
      HOME: root,
      AWS_EC2_METADATA_DISABLED: "true",
      PICO_DATA_DIR: DATA_DIRECTORY,
      PICO_LISTEN: "127.0.0.1:4437",
      PICO_ENDPOINT: "http://127.0.0.1:4437",
      PICO_ADMIN_LISTEN: "127.0.0.1:9090",
      PICO_ADMIN_ENDPOINT: "http://127.0.0.1:9090",
      PICO_NO_DS: "true",
      PICO_NO_KAFKA: "true",
      // This is the format on a terminal.
      PICO_LOG_FORMAT: "text",
    };
  }

  static async create(): Promise<Machine> {
    const cleanup = new AsyncDisposableStack();
    const { path: root } = cleanup.use(await makeTemporaryFolder());
    const machine = new Machine(root, cleanup);
    writeFileSync(join(root, "pico"), `#!/bin/sh\nexec ${CURRENT_PROGRAM_IN_SHELL} "$@"\n`, { mode: 0o755 });
    for (const directory of DIRECTORIES) {
      mkdirSync(root + directory, { recursive: true });
      machine.alias(directory, root + directory);
    }
    for (const port of PORTS) machine.alias(`127.0.0.1:${port}`, `127.0.0.1:${await freePort()}`);
    return machine;
  }

  /** Makes `real` stand for `shown` in commands, settings and output. A later alias takes precedence. */
  alias(shown: string, real: string): void {
    this.#aliases.unshift([shown, real]);
  }

  /** Disposes of the resource after the machine's processes have ended. */
  own<Resource extends AsyncDisposable | Disposable>(resource: Resource): Resource {
    return this.cleanup.use(resource);
  }

  /** Gives the nodes a new database for their metadata and their WAL, which the pages call `postgres://db:5432/picomq`. */
  async usePostgres(server: PostgresServer): Promise<void> {
    const database = await server.makeDatabase();
    this.alias("db:5432", `127.0.0.1:${server.port}`);
    this.alias("db:5432/picomq", `127.0.0.1:${server.port}/${database}`);
    // The test server runs without fsync.
    Object.assign(this.environment, { PICO_META_URL: server.url(database), PICO_WAL: "meta?allowUnsafe=true" });
  }

  /** Creates a bucket, which the pages call `s3://picomq`. */
  async useBucket(server: MinioServer, name: string): Promise<void> {
    await server.makeBucket(name);
    this.alias("s3://picomq", `s3://${name}`);
    Object.assign(this.environment, server.environment, { AWS_ENDPOINT_URL: server.endpoint });
  }

  /** Translates the paths and addresses of a page into those of this machine. */
  real(text: string): string {
    return replaceEach(text, new Map(this.#aliases));
  }

  /** The node that was started last. */
  get node(): Process {
    if (this.#node === null) throw new Error("no node has been started");
    return this.#node;
  }

  /** Runs a script to its end, and returns its output. */
  async run(script: string): Promise<string> {
    const shell = this.#spawn(script);
    await shell.exited;
    return shell.output;
  }

  /** Like `run`, but throws unless every command succeeds. */
  async succeed(script: string): Promise<string> {
    const shell = this.#spawn(`set -e\n${script}`);
    if ((await shell.exited) !== 0) throw new Error(`${script} failed: ${shell.output}`);
    return shell.output;
  }

  /** Runs a script that ends in `pico serve` or `pico open`. Resolves once that node has exited or printed the text, by default that it serves. */
  async launch(script: string, text = "admin on "): Promise<Process> {
    this.#node = this.#spawn(script.replace(/^pico (serve|open)/m, "exec $&"));
    await this.#node.whenPrinted(text);
    return this.#node;
  }

  /** Starts a node, and throws unless it serves. */
  async startNode(flags = ""): Promise<Process> {
    const node = await this.launch(`pico serve ${flags}`);
    if (!node.isRunning) throw new Error(`the node did not start: ${node.output}`);
    return node;
  }

  /** Stops the node, which uploads its WAL into a data object, and starts it again. */
  async restartNode(): Promise<void> {
    await this.node.stop();
    await this.startNode();
  }

  async backUp(): Promise<void> {
    await this.succeed(`pico backup --to ${ARCHIVE} --keep 7`);
  }

  /** Sends a request to the first node, which costs less than a command. Repeats it after a 503, and throws after any other error. */
  async request(method: string, path: string, body?: string | Uint8Array, headers: Record<string, string> = {}): Promise<void> {
    const url = this.real("http://127.0.0.1:4437") + path;
    const isAccepted = async (): Promise<boolean> => {
      const response = await fetch(url, { method, headers: { "content-type": "text/plain", ...headers }, body: body ?? null });
      const text = await response.text();
      if (!response.ok && response.status !== 503) throw new Error(`${method} ${path}: ${response.status} ${text}`);
      return response.ok;
    };
    await eventually(`${method} ${path} is accepted`, isAccepted, WAIT_MS_MAX);
  }

  /** Creates the stream if necessary, and appends the records one by one, so that each has a WAL segment of its own. */
  async append(stream: string, ...records: readonly (string | Uint8Array)[]): Promise<void> {
    await this.request("PUT", stream);
    for (const record of records) await this.request("POST", stream, record);
  }

  /** Returns the real paths of the files in a directory and below it, sorted. */
  files(directory: string): string[] {
    const entries = readdirSync(this.real(directory), { recursive: true, withFileTypes: true });
    return entries
      .filter((entry) => entry.isFile())
      .map((entry) => join(entry.parentPath, entry.name))
      .sort();
  }

  /** Changes one byte of a record in the file of the directory that has it, as a failing disk would. Returns that file's real path. */
  corrupt(directory: string, record: string): string {
    for (const path of this.files(directory)) {
      const bytes = readFileSync(path);
      const position = bytes.indexOf(record);
      if (position === -1) continue;
      writeFileSync(path, bytes.fill("?", position, position + 1));
      return path;
    }
    throw new Error(`no file in ${directory} has the record "${record}"`);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#processes.map((started) => started.stop("SIGKILL")));
    await this.cleanup.disposeAsync();
  }

  #spawn(script: string): Process {
    const outputPath = join(this.root, `output-${this.#processes.length}`);
    const output = openSync(outputPath, "a");
    const env = Object.fromEntries(Object.entries(this.environment).map(([name, value]) => [name, this.real(value)]));
    const child = Bun.spawn(["bash", "-c", this.real(script)], { cwd: this.root, env, stdio: ["ignore", output, output] });
    closeSync(output);
    const shownTexts = new Map(this.#aliases.map(([shown, real]) => [real, shown]));
    const started = new Process(child, () => replaceEach(readFileSync(outputPath, "utf8"), shownTexts));
    this.#processes.push(started);
    return started;
  }
}

/** Replaces in a single pass, so that no replacement is replaced again. */
function replaceEach(text: string, replacements: ReadonlyMap<string, string>): string {
  const pattern = new RegExp([...replacements.keys()].map((key) => RegExp.escape(key)).join("|"), "g");
  return text.replaceAll(pattern, (found) => replacements.get(found) ?? found);
}
