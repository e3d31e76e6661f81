/** A node with its own directory and ports. Its process is killed when the test ends. */
import { existsSync, mkdtempSync, readdirSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { HttpConnection, type HttpRequest, type HttpResponse } from "./http-connection.ts";
import { EXECUTABLE, type FailedStart, failedStart, freePorts, NodeProcess, type Ports, type Program } from "./node-process.ts";

/** `PICO_TEST_PROGRAM` selects an executable other than `dist/pico`. */
export const program: Program = process.env.PICO_TEST_PROGRAM === undefined ? EXECUTABLE : [process.env.PICO_TEST_PROGRAM];

export class TestNode {
  readonly folder: string;
  readonly dataDirectory: string;
  readonly ports: Ports;
  /** What the next start runs. */
  program = program;
  #process: NodeProcess | null = null;
  readonly #connection: HttpConnection;
  readonly #durableStreams: HttpConnection;

  private constructor(
    folder: string,
    dataDirectory: string,
    ports: Ports,
    private readonly environment: Readonly<Record<string, string>>,
  ) {
    this.folder = folder;
    this.dataDirectory = dataDirectory;
    this.ports = ports;
    this.#connection = new HttpConnection(ports.pico);
    this.#durableStreams = new HttpConnection(ports.durableStreams);
  }

  /** Allocates the directory and ports, but starts no process. `environment` is added to that of this process. */
  static async create(dataDirectory?: string, environment: Readonly<Record<string, string>> = {}): Promise<TestNode> {
    const folder = mkdtempSync(join(tmpdir(), "pico-cluster-"));
    return new TestNode(folder, dataDirectory ?? join(folder, "data"), await freePorts(), environment);
  }

  get process(): NodeProcess {
    if (this.#process === null) throw new Error("the node was not started");
    return this.#process;
  }

  get logPath(): string {
    return join(this.folder, "log");
  }

  spawn(...flags: readonly string[]): NodeProcess {
    const { program, ports, dataDirectory, logPath, environment } = this;
    this.#process = new NodeProcess({ program, ports, dataDirectory, logPath, flags, environment });
    return this.#process;
  }

  async start(...flags: readonly string[]): Promise<NodeProcess> {
    const process = this.spawn(...flags);
    await process.ready();
    return process;
  }

  /** Kills the node with SIGKILL and starts it again. */
  async restart(...flags: readonly string[]): Promise<NodeProcess> {
    await this.process.kill();
    return this.start(...flags);
  }

  /** Runs a startup that is expected to fail, by default with this node's directory and ports. */
  failToStart({ dataDirectory = this.dataDirectory, ports = this.ports, flags = [] }: FailedStartOptions = {}): Promise<FailedStart> {
    return failedStart({ program: this.program, dataDirectory, ports, flags });
  }

  /** Sends a request to the Pico listener. Rejects if there is no response. */
  async send(request: HttpRequest): Promise<HttpResponse> {
    const response = await this.#connection.request(request);
    if (response === null) throw new Error(`no response to ${request.method} ${request.path}: ${this.process.logTail()}`);
    return response;
  }

  async create(name: string): Promise<void> {
    const response = await this.send({ method: "PUT", path: name, headers: { "content-type": "text/plain" } });
    if (response.status !== 201) throw new Error(`creating ${name}: ${response.status} ${response.body}`);
  }

  append(name: string, body: string): Promise<HttpResponse> {
    return this.send({ method: "POST", path: name, headers: { "content-type": "text/plain" }, body });
  }

  read(name: string, query = ""): Promise<HttpResponse> {
    return this.send({ method: "GET", path: `${name}?format=raw&bytes=4000000${query}` });
  }

  /** Returns null if there is no response. */
  tryRead(name: string): Promise<HttpResponse | null> {
    return this.#connection.request({ method: "GET", path: name });
  }

  async admin(path: string): Promise<HttpResponse> {
    const connection = new HttpConnection(this.ports.admin);
    const response = await connection.request({ method: "GET", path });
    connection.close();
    if (response === null) throw new Error(`no response to GET ${path} on the admin listener`);
    return response;
  }

  async postAdmin(path: string, body: object): Promise<void> {
    const response = await fetch(`http://127.0.0.1:${this.ports.admin}${path}`, {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify(body),
    });
    if (!response.ok) throw new Error(`POST ${path}: ${response.status} ${await response.text()}`);
  }

  async readDurableStream(path: string): Promise<HttpResponse> {
    const response = await this.#durableStreams.request({ method: "GET", path });
    if (response === null) throw new Error(`no response to GET ${path}`);
    return response;
  }

  /** Returns the files under a subdirectory of the data directory, largest first. */
  files(subdirectory: string): string[] {
    const root = join(this.dataDirectory, subdirectory);
    if (!existsSync(root)) return [];
    const files = readdirSync(root, { recursive: true, withFileTypes: true }).flatMap((entry) => {
      const path = join(entry.parentPath, entry.name);
      // A temporary file may have been renamed since the listing.
      const size = statSync(path, { throwIfNoEntry: false })?.size;
      return entry.isFile() && size !== undefined ? [{ path, size }] : [];
    });
    return files.sort((left, right) => right.size - left.size).map(({ path }) => path);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#connection.close();
    this.#durableStreams.close();
    await this.#process?.kill();
    rmSync(this.folder, { recursive: true, force: true });
  }
}

export interface FailedStartOptions {
  readonly dataDirectory?: string;
  readonly ports?: Ports;
  readonly flags?: readonly string[];
}
