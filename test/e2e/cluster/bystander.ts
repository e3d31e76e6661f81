/** Clients that append to streams of one node without a pause worth the name: what they feel of things that happen to other nodes. */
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

  /** The node must own what is created over it. */
  static async start(port: number): Promise<Bystander> {
    const connection = new HttpConnection(port);
    for (let at = 0; at < BYSTANDER_STREAMS; at++) {
      const answer = await connection.request({ method: "PUT", path: `/bystander-${at}`, headers: HEADERS });
      if (answer?.status !== 201) throw new Error(`PUT /bystander-${at}: ${answer?.status} ${answer?.body}`);
    }
    connection.close();
    return new Bystander(port);
  }

  /** Times of the appends that were answered since the last call, in ms. */
  takeTimes(): readonly number[] {
    const times = this.#times;
    this.#times = [];
    return times;
  }

  /** Returns what was not acknowledged. */
  async stop(): Promise<readonly string[]> {
    this.#isStopped = true;
    await this.#runs;
    for (const connection of this.#connections) connection.close();
    return this.#problems;
  }

  async #append(connection: HttpConnection, path: string): Promise<void> {
    while (!this.#isStopped) {
      const startedMs = performance.now();
      const answer = await connection.request({ method: "POST", path, headers: HEADERS, body: "x".repeat(100) });
      this.#times.push(performance.now() - startedMs);
      if (answer?.status !== 200) this.#problems.push(`POST ${path}: ${answer?.status} ${answer?.body}`);
      await Bun.sleep(PAUSE_MS);
    }
  }
}
