/**
 * The load of a cluster whose nodes come and go: a producer for each stream, readers that follow some of them and look
 * into others, and clients that create streams with a first record. What each may see is known to the byte, since a
 * producer's record number *n* belongs at offset *n*.
 */
import { ClusterClient, ClusterProducer, producedBody } from "./cluster-client.ts";
import type { HttpAnswer } from "./http-connection.ts";
import type { PostgresCluster } from "./postgres-cluster.ts";

const TEXT = { "content-type": "text/plain" };
const CREATE_PAUSE_MS = 100;
const PAGE_BYTES = 100_000;
const READERS = 4;
const CREATORS = 2;
const VERIFIERS = 8;

export class ClusterLoad {
  readonly producers: ClusterProducer[] = [];
  /** What no client may see. */
  readonly problems: string[] = [];
  reads = 0;
  /** Names whose create was answered; each holds its name. */
  readonly #created: string[] = [];
  readonly #cluster: PostgresCluster;
  #clients: Promise<void>[] = [];
  #isOver = false;

  private constructor(cluster: PostgresCluster) {
    this.#cluster = cluster;
  }

  /** With `streamCount` streams, owned by the nodes in turn. */
  static async start(cluster: PostgresCluster, streamCount: number): Promise<ClusterLoad> {
    const load = new ClusterLoad(cluster);
    const size = cluster.nodes.length;
    for (let stream = 0; stream < streamCount; stream++) {
      const name = `/load/${stream}`;
      await cluster.node(1 + (stream % size)).create(name);
      // Asked through another node than the owner, too.
      load.producers.push(new ClusterProducer(cluster.portsFrom(1 + (Math.floor(stream / size) % size)), name));
    }
    for (let reader = 0; reader < READERS; reader++) load.#clients.push(load.#run((client) => load.#follow(client, reader)));
    for (let reader = 0; reader < READERS; reader++) load.#clients.push(load.#run((client) => load.#look(client, reader)));
    for (let creator = 0; creator < CREATORS; creator++) load.#clients.push(load.#run((client) => load.#create(client, creator)));
    return load;
  }

  get recordCount(): number {
    return this.producers.reduce((sum, { acknowledged }) => sum + acknowledged.length, 0);
  }

  get createdCount(): number {
    return this.#created.length;
  }

  /** Resolves when every client has had its last answer. */
  async stop(): Promise<void> {
    this.#isOver = true;
    const stopped = await Promise.allSettled(this.producers.map((producer) => producer.stop()));
    for (const result of stopped) if (result.status === "rejected") this.problems.push(String(result.reason));
    await Promise.all(this.#clients);
    this.#clients = [];
  }

  /** Behind `stop`: reads everything, beginning at this node. Each acknowledged record must be there, once and in order, and nothing else. */
  async verify(nodeId: number): Promise<readonly string[]> {
    const problems: string[] = [];
    const checks = [
      ...this.producers.map((producer) => (client: ClusterClient) => verifyProduced(client, producer, problems)),
      ...this.#created.map((name) => (client: ClusterClient) => verifyCreated(client, name, problems)),
    ];
    const readers = Array.from({ length: VERIFIERS }, async () => {
      const client = new ClusterClient(this.#cluster.portsFrom(nodeId));
      for (let check = checks.pop(); check !== undefined; check = checks.pop()) await check(client);
      client.close();
    });
    await Promise.all(readers);
    return problems;
  }

  async #run(work: (client: ClusterClient) => Promise<void>): Promise<void> {
    const client = new ClusterClient(this.#cluster.portsFrom(1 + (this.#clients.length % this.#cluster.nodes.length)));
    try {
      await work(client);
    } catch (error) {
      this.problems.push(error instanceof Error ? error.message : String(error));
    } finally {
      client.close();
    }
  }

  /** Reads one stream from its first record on, and waits for those that come. */
  async #follow(client: ClusterClient, reader: number): Promise<void> {
    const producer = this.producers[reader % this.producers.length];
    if (producer === undefined) return;
    let offset = 0;
    while (!this.#isOver) offset = await this.#read(client, producer, offset, "&live=long-poll");
  }

  /** Reads the newest records of one stream after the other. */
  async #look(client: ClusterClient, reader: number): Promise<void> {
    for (let at = reader; !this.#isOver; at++) {
      const producer = this.producers[at % this.producers.length];
      if (producer !== undefined) await this.#read(client, producer, Math.max(0, producer.acknowledged.length - 20), "");
    }
  }

  async #read(client: ClusterClient, { stream, acknowledged }: ClusterProducer, offset: number, live: string): Promise<number> {
    const known = acknowledged.length;
    const answer = await client.ask({ method: "GET", path: `${stream}?format=raw&seq=${offset}&bytes=${PAGE_BYTES}${live}` });
    // The stream moved while the read waited for more of it.
    if (live !== "" && answer.status === 409) return offset;
    const next = judgePage(stream, offset, answer, this.problems);
    this.reads += 1;
    if (next === null) throw new Error(`${stream} cannot be read on`);
    if (answer.headers.get("pico-up-to-date") === "true" && next < known) {
      this.problems.push(`${stream} was read up to ${next} as its tail, and ${known} had been acknowledged before`);
    }
    return next;
  }

  async #create(client: ClusterClient, creator: number): Promise<void> {
    for (let number = 0; !this.#isOver; number++) {
      const name = `/created/${creator}.${number}`;
      const answer = await client.ask({ method: "PUT", path: name, headers: TEXT, body: name });
      if (answer.status === 201 || answer.status === 200) this.#created.push(name);
      else this.problems.push(`creating ${name}: ${describe(answer)}`);
      await Bun.sleep(CREATE_PAUSE_MS);
    }
  }
}

async function verifyProduced(client: ClusterClient, { stream, acknowledged }: ClusterProducer, problems: string[]): Promise<void> {
  let offset = 0;
  for (let isAtTail = false; !isAtTail; ) {
    const answer = await client.ask({ method: "GET", path: `${stream}?format=raw&seq=${offset}&bytes=${PAGE_BYTES}` });
    const next = judgePage(stream, offset, answer, problems);
    if (next === null) return;
    offset = next;
    isAtTail = answer.headers.get("pico-up-to-date") === "true";
  }
  if (offset !== acknowledged.length) problems.push(`${stream} ends at ${offset}, acknowledged were ${acknowledged.length}`);
}

async function verifyCreated(client: ClusterClient, name: string, problems: string[]): Promise<void> {
  const answer = await client.ask({ method: "GET", path: `${name}?format=raw` });
  if (answer.status !== 200 || answer.body.toString() !== name) problems.push(`${name} was created, and reads ${describe(answer)}`);
}

/** Returns the offset behind the page; null where it is none, or holds what does not belong there. */
function judgePage(stream: string, offset: number, answer: HttpAnswer, problems: string[]): number | null {
  const next = Number(answer.headers.get("pico-next-seq"));
  if (answer.status === 204 && next === offset) return next;
  let expected = "";
  for (let seq = offset; seq < next; seq++) expected += producedBody(stream, seq);
  if (answer.status === 200 && answer.body.toString() === expected) return next;
  problems.push(`${stream} from ${offset} to ${next} reads ${describe(answer)}`);
  return null;
}

function describe({ status, body }: HttpAnswer): string {
  return `${status} ${JSON.stringify(body.toString("utf8", 0, 120))}`;
}
