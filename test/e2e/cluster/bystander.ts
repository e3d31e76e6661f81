/** Clients that append continuously to one node, to measure how failures of other nodes affect them. */
import { HttpConnection } from "./http-connection.ts";

export const BYSTANDER_STREAMS = 8;
const PAUSE_MS = 10;
const HEADERS = { "content-type": "text/plain" };

export class Bystander {
  readonly #connections: readonly HttpConnection[];
  readonly #runs: Promise<void>;
  #times: number[] = [];
  #problems: string[] = [];
  #isStopped = false;

  private constructor(port: number) {
    this.#connections = Array.from({ length: BYSTANDER_STREAMS }, () => new HttpConnection(port));
    this.#runs = Promise.all(this.#connections.map((connection, at) => this.#append(connection, `/bystander-${at}`))).then(() => undefined);
  }

  /** The node must become the owner of the streams created through it. */
  static async start(port: number): Promise<Bystander> {
    const connection = new HttpConnection(port);
    for (let at = 0; at < BYSTANDER_STREAMS; at++) {
      const response = await connection.request({ method: "PUT", path: `/bystander-${at}`, headers: HEADERS });
      if (response?.status !== 201) throw new Error(`PUT /bystander-${at}: ${response?.status} ${response?.body}`);
    }
    connection.close();
    return new Bystander(port);
  }

  /** Returns the append latencies since the last call, in milliseconds. */
  takeTimes(): readonly number[] {
    const times = this.#times;
    this.#times = [];
    return times;
  }

  /** Returns a description of each append that was not acknowledged. */
  async stop(): Promise<readonly string[]> {
    this.#isStopped = true;
    await this.#runs;
    for (const connection of this.#connections) connection.close();
    return this.#problems;
  }

  async #append(connection: HttpConnection, path: string): Promise<void> {
    while (!this.#isStopped) {
      const startedMs = performance.now();
      const response = await connection.request({ method: "POST", path, headers: HEADERS, body: "x".repeat(100) });
      this.#times.push(performance.now() - startedMs);
      if (response?.status !== 200) this.#problems.push(`POST ${path}: ${response?.status} ${response?.body}`);
      await Bun.sleep(PAUSE_MS);
    }
  }
}
