/**
 * Load for a cluster whose nodes fail and restart: one producer per stream, readers that follow or sample the streams, and
 * clients that create streams with a first record. Every read can be checked byte for byte, because a producer's record *n*
 * belongs at offset *n*.
 */
import { ClusterClient, ClusterProducer, producedBody } from "./cluster-client.ts";
import { HttpConnection, type HttpResponse } from "./http-connection.ts";
import type { PostgresCluster } from "./postgres-cluster.ts";

const TEXT = { "content-type": "text/plain" };
const CREATE_PAUSE_MS = 100;
/** The time for requests to reach the sockets of a paused node. */
const DELIVERY_MS = 100;
/** A node that waits longer for proof of its ownership has declined the read. */
const RESUMED_READ_MS = 1000;
const PAGE_BYTES = 100_000;
const READERS = 4;
const CREATORS = 2;
const VERIFIERS = 8;

/** A pause after each request, for tests that mostly wait. Without one, the clients take all the CPU time that there is. */
export const LIGHT_LOAD_PAUSE_MS = 100;

export class ClusterLoad {
  readonly producers: ClusterProducer[] = [];
  /** Invalid responses that clients received. */
  readonly problems: string[] = [];
  reads = 0;
  /** The streams whose creation was acknowledged. Each contains its own name. */
  readonly #created: string[] = [];
  readonly #cluster: PostgresCluster;
  readonly #pauseMs: number;
  #clients: Promise<void>[] = [];
  #isStopped = false;

  private constructor(cluster: PostgresCluster, pauseMs: number) {
    this.#cluster = cluster;
    this.#pauseMs = pauseMs;
  }

  /** Creates `streamCount` streams on the nodes round-robin, and starts the clients. */
  static async start(cluster: PostgresCluster, streamCount: number, pauseMs = 0): Promise<ClusterLoad> {
    const load = new ClusterLoad(cluster, pauseMs);
    const size = cluster.nodes.length;
    for (let stream = 0; stream < streamCount; stream++) {
      const name = `/load/${stream}`;
      await cluster.node(1 + (stream % size)).create(name);
      // Some producers start at a node other than the owner.
      load.producers.push(new ClusterProducer(cluster.portsFrom(1 + (Math.floor(stream / size) % size)), name, pauseMs));
    }
    for (let reader = 0; reader < READERS; reader++) load.#clients.push(load.#run((client) => load.#follow(client, reader)));
    for (let reader = 0; reader < READERS; reader++) load.#clients.push(load.#run((client) => load.#sample(client, reader)));
    for (let creator = 0; creator < CREATORS; creator++) load.#clients.push(load.#run((client) => load.#create(client, creator)));
    return load;
  }

  get recordCount(): number {
    return this.producers.reduce((sum, { acknowledged }) => sum + acknowledged.length, 0);
  }

  get createdCount(): number {
    return this.#created.length;
  }

  /** Resolves once each stream has acknowledged an append that was sent after this call. */
  async untilAppended(): Promise<void> {
    const sinceMs = performance.now();
    await Promise.all(this.producers.map((producer) => producer.acknowledgedSince(sinceMs)));
  }

  /** Resolves once every client has received its last response. */
  async stop(): Promise<void> {
    const wasStopped = this.#isStopped;
    this.#isStopped = true;
    // Only a record ends a follower's last long poll, and a producer that pauses may have none in flight. Its failure is reported below.
    if (!wasStopped && this.#pauseMs > 0) await this.untilAppended().catch(() => {});
    const stopped = await Promise.allSettled(this.producers.map((producer) => producer.stop()));
    for (const result of stopped) if (result.status === "rejected") this.problems.push(String(result.reason));
    await Promise.all(this.#clients);
    this.#clients = [];
  }

  /** Reads everything, starting at this node, and expects exactly the acknowledged records in order. Call after `stop`. */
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

  /**
   * Resumes a paused node while a read of each stream's tail waits in its sockets. The other readers have long since turned to other
   * nodes. The node may decline, but a tail that lacks an acknowledged record is added to `problems`.
   */
  async readOnResuming(nodeId: number): Promise<void> {
    const { ports, process } = this.#cluster.node(nodeId);
    const read = async ({ stream, acknowledged }: ClusterProducer): Promise<void> => {
      const connection = new HttpConnection(ports.pico);
      const known = acknowledged.length;
      // A read from a known offset would fail at a stale node instead of showing its tail.
      const response = await connection.request({ method: "GET", path: `${stream}?format=raw&seq=now`, timeoutMs: RESUMED_READ_MS });
      connection.close();
      if (response !== null) checkTail(stream, known, response, this.problems);
    };
    const reads = Promise.all(this.producers.map(read));
    await Bun.sleep(DELIVERY_MS);
    process.signal("SIGCONT");
    await reads;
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

  /** Follows one stream from its first record with long polls. */
  async #follow(client: ClusterClient, reader: number): Promise<void> {
    const producer = this.producers[reader % this.producers.length];
    if (producer === undefined) return;
    let offset = 0;
    while (!this.#isStopped) offset = await this.#read(client, producer, offset, "&live=long-poll");
  }

  /** Reads the newest records of each stream in turn. */
  async #sample(client: ClusterClient, reader: number): Promise<void> {
    for (let at = reader; !this.#isStopped; at++) {
      const producer = this.producers[at % this.producers.length];
      if (producer !== undefined) await this.#read(client, producer, Math.max(0, producer.acknowledged.length - 20), "");
      if (this.#pauseMs > 0) await Bun.sleep(this.#pauseMs);
    }
  }

  async #read(client: ClusterClient, { stream, acknowledged }: ClusterProducer, offset: number, live: string): Promise<number> {
    const known = acknowledged.length;
    const response = await client.request({ method: "GET", path: `${stream}?format=raw&seq=${offset}&bytes=${PAGE_BYTES}${live}` });
    // The stream moved to another node during the long poll.
    if (live !== "" && response.status === 409) return offset;
    const next = checkPage(stream, offset, response, this.problems);
    this.reads += 1;
    if (next === null) throw new Error(`cannot continue reading ${stream}`);
    checkTail(stream, known, response, this.problems);
    return next;
  }

  async #create(client: ClusterClient, creator: number): Promise<void> {
    for (let number = 0; !this.#isStopped; number++) {
      const name = `/created/${creator}.${number}`;
      const response = await client.request({ method: "PUT", path: name, headers: TEXT, body: name });
      if (response.status === 201 || response.status === 200) this.#created.push(name);
      else this.problems.push(`creating ${name}: ${describe(response)}`);
      await Bun.sleep(CREATE_PAUSE_MS + this.#pauseMs);
    }
  }
}

async function verifyProduced(client: ClusterClient, { stream, acknowledged }: ClusterProducer, problems: string[]): Promise<void> {
  let offset = 0;
  for (let isAtTail = false; !isAtTail; ) {
    const response = await client.request({ method: "GET", path: `${stream}?format=raw&seq=${offset}&bytes=${PAGE_BYTES}` });
    const next = checkPage(stream, offset, response, problems);
    if (next === null) return;
    offset = next;
    isAtTail = response.headers.get("pico-up-to-date") === "true";
  }
  if (offset !== acknowledged.length) problems.push(`${stream} ends at ${offset}, but ${acknowledged.length} records were acknowledged`);
}

async function verifyCreated(client: ClusterClient, name: string, problems: string[]): Promise<void> {
  const response = await client.request({ method: "GET", path: `${name}?format=raw` });
  if (response.status !== 200 || response.body.toString() !== name)
    problems.push(`${name} was created, but reading it returned ${describe(response)}`);
}

/** `known` is the number of records that were acknowledged before the read was sent. */
function checkTail(stream: string, known: number, { headers }: HttpResponse, problems: string[]): void {
  const tail = Number(headers.get("pico-next-seq"));
  if (headers.get("pico-up-to-date") === "true" && tail < known) {
    problems.push(`${stream} reported the tail ${tail}, but ${known} records were already acknowledged`);
  }
}

/** Returns the offset after the page, or null if the response is an error or has the wrong records. */
function checkPage(stream: string, offset: number, response: HttpResponse, problems: string[]): number | null {
  const next = Number(response.headers.get("pico-next-seq"));
  if (response.status === 204 && next === offset) return next;
  let expected = "";
  for (let seq = offset; seq < next; seq++) expected += producedBody(stream, seq);
  if (response.status === 200 && response.body.toString() === expected) return next;
  problems.push(`reading ${stream} from ${offset} to ${next} returned ${describe(response)}`);
  return null;
}

function describe({ status, body }: HttpResponse): string {
  return `${status} ${JSON.stringify(body.toString("utf8", 0, 120))}`;
}
