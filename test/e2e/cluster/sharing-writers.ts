/** Writers of one `PicoClient`, whose appends share requests while nodes fail. Each has a stream, and every second one a producer. */
import { type Fetch, isStreamError, PicoClient, type PicoStream } from "../../../src/client/index.ts";
import { MANY_APPENDS_PATH } from "../../../src/wire/many-streams.ts";
import type { PostgresCluster } from "./postgres-cluster.ts";

const STREAMS = 18;
const ROUND_MS = 50;
const RETRY = { attemptsMax: Number.POSITIVE_INFINITY, totalMs: 300_000, pauseMsMax: 500 };

interface Writer {
  readonly stream: PicoStream;
  readonly acknowledged: string[];
  /** The records whose outcome is unknown. */
  readonly doubtful: Set<string>;
}

export class SharingWriters {
  sharedCount = 0;
  readonly #writers: Writer[] = [];
  readonly #problems: string[] = [];
  #running: Promise<unknown>[] = [];
  #isStopped = false;

  static async start(cluster: PostgresCluster): Promise<SharingWriters> {
    const writers = new SharingWriters();
    const url = `http://127.0.0.1:${cluster.node(1).ports.pico}`;
    const client = new PicoClient({ url, retry: RETRY, seams: { fetch: writers.#fetch } });
    for (let index = 0; index < STREAMS; index++) {
      const name = `/sharing/${index}`;
      await cluster.node(1 + (index % cluster.nodes.length)).create(name);
      writers.#writers.push({ stream: client.stream(name), acknowledged: [], doubtful: new Set() });
    }
    writers.#running = writers.#writers.map((writer, index) =>
      writers.#write(writer, index % 2 === 0).catch((error) => writers.#problems.push(`${writer.stream.name}: ${error}`)),
    );
    return writers;
  }

  /** Expects the acknowledged records once and in order, the doubtful ones at most once, and no others. */
  async stopAndVerify(): Promise<readonly string[]> {
    this.#isStopped = true;
    await Promise.all(this.#running);
    for (const { stream, acknowledged, doubtful } of this.#writers) {
      const texts = await Array.fromAsync(stream.records({ live: "off" }), (record) => record.text());
      const certain = texts.filter((text) => !doubtful.delete(text));
      if (Bun.deepEquals(certain, acknowledged)) continue;
      this.#problems.push(`${stream.name} has ${certain.length} records, which are not the ${acknowledged.length} acknowledged ones`);
    }
    return this.#problems;
  }

  async #write({ stream, acknowledged, doubtful }: Writer, hasProducer: boolean): Promise<void> {
    const target = hasProducer ? stream.producer({ id: "sharing" }) : stream;
    for (let count = 0; !this.#isStopped; count++) {
      const text = `${stream.name} ${count}`;
      try {
        await target.append(text);
        acknowledged.push(text);
      } catch (error) {
        if (hasProducer || !isStreamError(error)) throw error;
        if (error.isOutcomeUnknown) doubtful.add(text);
      }
      // All writers wake together, so that they find company.
      await Bun.sleep(ROUND_MS - (Date.now() % ROUND_MS));
    }
  }

  readonly #fetch: Fetch = (url, init) => {
    const isProbe = init.body?.length === 1;
    if (url.endsWith(MANY_APPENDS_PATH) && !isProbe) this.sharedCount += 1;
    return fetch(url, init);
  };
}
