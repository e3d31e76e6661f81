/** One seeded sequence of requests, sent to both servers. It ends at the first difference after which their states may differ. */
import { APIS, type ApiName } from "../../../../src/api/kafka/wire/apis.ts";
import { eventually } from "../../../support/eventually.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";
import { compare } from "./compare.ts";
import { type Difference, KNOWN_DIFFERENCES } from "./known-differences.ts";
import { type Outcome, Peer, type Request, type Response } from "./peer.ts";

export interface Pair<Value> {
  readonly ours: Value;
  readonly kafka: Value;
}

export interface Exchange<Api extends ApiName> {
  readonly api: Api;
  readonly version: number;
  readonly body: Request<Api>;
  /** What is special about the request, for the list of known differences. */
  readonly note: string;
  readonly outcomes: Promise<Pair<Outcome<Api>>>;
}

export interface SendOptions {
  /** @default a random one of those offered */
  readonly version?: number;
  readonly note?: string;
}

export class SessionEnded extends Error {}

export const TOPIC_RESOURCE = 2;

export class Session implements Disposable {
  readonly random: SeededRandom;
  readonly peers: Pair<Peer>;
  /** `API vN` of each request that was compared. */
  readonly compared: string[] = [];
  readonly known: string[] = [];
  readonly unknown: Difference[] = [];
  /** A line per request. */
  readonly history: string[] = [];
  #barrierCount = 0;

  /** All names of topics and groups begin with `prefix`. */
  constructor(
    ports: Pair<number>,
    seed: number,
    readonly prefix: string,
  ) {
    this.random = new SeededRandom(seed);
    this.peers = { ours: new Peer(ports.ours), kafka: new Peer(ports.kafka) };
  }

  chance(probability: number): boolean {
    return this.random.fraction() < probability;
  }

  /** Returns `usual`, or sometimes one of `unusual`. */
  mostly<Value>(usual: Value, ...unusual: Value[]): Value {
    return this.chance(0.88) ? usual : (unusual[this.random.below(unusual.length)] as Value);
  }

  versionOf(api: ApiName, atLeast = 0): number {
    const lowest = Math.max(APIS[api].minVersion, atLeast);
    return lowest + this.random.below(APIS[api].maxVersion - lowest + 1);
  }

  /** Sends a request to both servers and compares their responses. Returns Kafka's. */
  send<Api extends ApiName>(api: Api, body: Request<Api>, options: SendOptions = {}): Promise<Response<Api>> {
    return this.finish(this.start(api, body, options));
  }

  start<Api extends ApiName>(api: Api, body: Request<Api>, { version = this.versionOf(api), note = "" }: SendOptions = {}): Exchange<Api> {
    this.history.push(`${api} v${version} ${note} ${show(body)}`);
    const both = Promise.all([this.peers.ours.request(api, version, body), this.peers.kafka.request(api, version, body)]);
    return { api, version, body, note, outcomes: both.then(([ours, kafka]) => ({ ours, kafka })) };
  }

  /** `view` selects what to compare. Throws `SessionEnded`. */
  async finish<Api extends ApiName>(
    { api, version, body, note, outcomes }: Exchange<Api>,
    view: (responses: Pair<Response<Api>>) => Pair<unknown> = (responses) => responses,
  ): Promise<Response<Api>> {
    const received = await outcomes;
    const [ours, kafka] = [this.peers.ours.normalize(received.ours), this.peers.kafka.normalize(received.kafka)];
    const shown = typeof ours === "string" || typeof kafka === "string" ? { ours, kafka } : view({ ours, kafka });
    this.compared.push(`${api} v${version}`);
    let hasDiverged = false;
    for (const mismatch of compare(shown.ours, shown.kafka)) {
      const difference = { ...mismatch, api, version, note, request: show(body) };
      const entry = KNOWN_DIFFERENCES.find(({ matches }) => matches(difference));
      if (entry === undefined) this.unknown.push(difference);
      else this.known.push(entry.name);
      hasDiverged ||= entry === undefined ? mismatch.path.endsWith("errorCode") : entry.diverges === true;
    }
    if (hasDiverged || typeof ours === "string" || typeof kafka === "string") throw new SessionEnded();
    return kafka;
  }

  async createTopic(name: string, numPartitions: number): Promise<void> {
    await this.send("CreateTopics", { topics: [{ name, numPartitions, replicationFactor: 1 }] });
    await this.awaitMetadata();
  }

  /**
   * Kafka's broker applies a change to a topic after the controller has acknowledged it, but in order. It shows a change before it
   * has finished applying it, so this waits until two later changes are visible, one after the other.
   */
  async awaitMetadata(): Promise<void> {
    const { kafka } = this.peers;
    const resource = { resourceType: TOPIC_RESOURCE, resourceName: `${this.prefix}-barrier` };
    if (this.#barrierCount === 0) {
      await kafka.request("CreateTopics", 7, { topics: [{ name: resource.resourceName, numPartitions: 1, replicationFactor: 1 }] });
    }
    for (let round = 0; round < 2; round++) {
      const [name, value] = ["delete.retention.ms", String(++this.#barrierCount)];
      await kafka.request("IncrementalAlterConfigs", 1, { resources: [{ ...resource, configs: [{ name, value }] }] });
      await eventually("Kafka has applied its metadata", async () => {
        const described = await kafka.request("DescribeConfigs", 4, { resources: [{ ...resource, configurationKeys: [name] }] });
        return typeof described !== "string" && described.results[0]?.configs[0]?.value === value;
      });
    }
  }

  [Symbol.dispose](): void {
    this.peers.ours[Symbol.dispose]();
    this.peers.kafka[Symbol.dispose]();
  }
}

export function show(value: unknown): string {
  return (
    JSON.stringify(value, function (this: Record<string, unknown>, field, entry) {
      const original = this[field];
      if (original instanceof Uint8Array) return `${original.length} bytes ${Buffer.from(original.subarray(0, 12)).toString("hex")}`;
      if (typeof entry === "string" && entry.length > 60) return `${entry.slice(0, 20)}... (${entry.length} characters)`;
      return typeof entry === "bigint" ? String(entry) : entry;
    }) ?? "nothing"
  );
}
