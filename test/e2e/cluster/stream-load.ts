/**
 * The load of one round: writers of every kind, readers that check what they see against the model, clients that trim and
 * delete, and a churn of short-lived streams. One seed determines everything except the timing.
 */
import { SeededRandom } from "../../support/seeded-random.ts";
import { HttpConnection } from "./http-connection.ts";
import type { Ports } from "./node-process.ts";
import { StreamModel } from "./stream-model.ts";
import { readPage } from "./stream-reading.ts";
import { createRequest, describe, isRetryable, type Protocol } from "./stream-requests.ts";
import { StreamWriter } from "./stream-writer.ts";

type Role = "steady" | "trimmed" | "closing" | "deleted";

interface LoadStream {
  readonly model: StreamModel;
  readonly role: Role;
  readonly writers: readonly StreamWriter[];
}

export interface RoundLoad {
  /** The maximum length of a record's text. */
  readonly lengthMax: number;
  readonly hasChurn: boolean;
}

export interface LoadCounts {
  requests: number;
  records: number;
  repeats: number;
  /** Appends that got a retryable error. */
  rejections: number;
  creates: number;
  deletes: number;
  trims: number;
  closes: number;
  reads: number;
}

const NO_COUNTS: LoadCounts = {
  requests: 0,
  records: 0,
  repeats: 0,
  rejections: 0,
  creates: 0,
  deletes: 0,
  trims: 0,
  closes: 0,
  reads: 0,
};
const STREAMS = 14;
const READERS = 3;
/** Enough that a snapshot comes every few rounds. */
const CHURNERS = 16;
const PAGE_BYTES = 128 * 1024;
const CLOSE_SHARE = 0.01;
const PROTOCOLS = ["pico", "durable-streams"] as const;

export class StreamLoad {
  counts: LoadCounts = { ...NO_COUNTS };
  /** Every stream whose creation was ever attempted, in order. */
  readonly streams: StreamModel[] = [];
  readonly #ports: Ports;
  readonly #random: SeededRandom;
  #active: LoadStream[] = [];
  #created = 0;
  #isStopped = false;

  constructor(ports: Ports, random: SeededRandom) {
    this.#ports = ports;
    this.#random = random;
  }

  /** Applies load until `end` resolves. Resolves once every client's last request has finished. */
  async run(round: RoundLoad, end: Promise<unknown>): Promise<void> {
    this.#isStopped = false;
    const ended = end.then(() => {
      this.#isStopped = true;
    });
    this.#active = this.#active.filter(({ model, writers }) => model.mayExist && writers.some(({ isDone }) => !isDone));
    const clients = this.#active.flatMap((stream) => this.#clientsOf(stream, round));
    for (let missing = STREAMS - this.#active.length; missing > 0; missing--) clients.push(this.#addStream(round, this.#fork()));
    for (let reader = 0; reader < READERS; reader++) clients.push(this.#readAlong(this.#fork()));
    if (round.hasChurn) for (let at = 0; at < CHURNERS; at++) clients.push(this.#churn(this.#fork()));
    await Promise.all([...clients, ended]);
  }

  /** The number of records acknowledged to the writers of the active streams, over all rounds. */
  get acknowledged(): number {
    return this.#active.reduce((sum, { writers }) => sum + writers.reduce((own, { appended }) => own + appended, 0), 0);
  }

  /** Returns the counts since the last call. */
  takeCounts(): LoadCounts {
    const { counts } = this;
    this.counts = { ...NO_COUNTS };
    return counts;
  }

  /** Gives each client its own generator, in a fixed order, so that one client's draws do not affect the others. */
  #fork(): SeededRandom {
    return new SeededRandom(this.#random.below(2 ** 31));
  }

  #connections(): Record<Protocol, HttpConnection> {
    return { pico: new HttpConnection(this.#ports.pico), "durable-streams": new HttpConnection(this.#ports.durableStreams) };
  }

  async #addStream(round: RoundLoad, random: SeededRandom): Promise<void> {
    const role = random.pick(["steady", "steady", "trimmed", "closing", "deleted"] as const);
    const model = await this.#create(random, random.fraction() < 0.4);
    if (model === null) return;
    const writers = Array.from({ length: 1 + random.below(3) }, (_, at) => {
      const protocol = random.pick(PROTOCOLS);
      const options = { protocol, isProducer: random.fraction() < 0.6, batchMax: random.pick([1, 4, 20]) };
      return new StreamWriter({ id: `w${this.streams.length}.${at}`, model, ...options, random: new SeededRandom(random.below(2 ** 31)) });
    });
    const stream = { model, role, writers };
    this.#active.push(stream);
    await Promise.all(this.#clientsOf(stream, round));
  }

  /** Returns null unless the response confirms that the stream was created. */
  async #create(random: SeededRandom, isJson: boolean): Promise<StreamModel | null> {
    const protocol = random.pick(PROTOCOLS);
    const model = new StreamModel(`/load/${++this.#created}`, isJson);
    this.streams.push(model);
    const count = Math.min(random.below(4), protocol === "durable-streams" && isJson ? 3 : 1);
    const first = model.begin(
      `c${this.#created}`,
      0,
      Array.from({ length: count }, () => 24 + random.below(200)),
    );
    model.mayExist = true;
    const connection = new HttpConnection(this.#ports[protocol === "pico" ? "pico" : "durableStreams"]);
    const response = await connection.request(createRequest(protocol, model.name, isJson, model.texts(first)));
    connection.close();
    if (response === null || isRetryable(protocol, response)) return null;
    if (response.status !== 201) {
      model.report(`create returned ${describe(response)}`);
      return null;
    }
    this.counts.creates += 1;
    model.mayBeMissing = false;
    model.accepted(first, 0);
    return model;
  }

  #clientsOf(stream: LoadStream, round: RoundLoad): Promise<void>[] {
    const clients = stream.writers
      .filter(({ isDone }) => !isDone)
      .map((writer, at) => this.#write(writer, round, stream.role === "closing" && at === 0));
    if (stream.role === "trimmed") clients.push(this.#trim(stream.model, this.#fork()));
    if (stream.role === "deleted") clients.push(this.#deleteLater(stream.model, this.#fork()));
    return clients;
  }

  async #write(writer: StreamWriter, { lengthMax }: RoundLoad, mayClose: boolean): Promise<void> {
    const connections = this.#connections();
    const { random } = writer.options;
    while (!this.#isStopped && !writer.isDone) {
      const close = mayClose && random.fraction() < CLOSE_SHARE;
      const { appended, repeated, rejected } = writer;
      this.counts.requests += 1;
      const hasResponse = await writer.step(connections, lengthMax, close);
      this.counts.records += writer.appended - appended;
      this.counts.repeats += writer.repeated - repeated;
      this.counts.rejections += writer.rejected - rejected;
      if (!hasResponse && (await this.#isGone())) break;
      if (close && writer.isDone) this.counts.closes += 1;
    }
    for (const connection of Object.values(connections)) connection.close();
  }

  /** Clients that start before the node listens retry. The pause keeps them from spinning. */
  async #isGone(): Promise<boolean> {
    await Bun.sleep(10);
    return this.#isStopped;
  }

  async #trim(model: StreamModel, random: SeededRandom): Promise<void> {
    const connection = new HttpConnection(this.#ports.pico);
    while (!this.#isStopped && model.mayExist) {
      await Bun.sleep(20 + random.below(100));
      if (model.tailMin === 0) continue;
      const to = model.startMin + random.below(model.tailMin - model.startMin + 1);
      model.startMax = Math.max(model.startMax, to);
      const response = await connection.request({ method: "POST", path: model.name, headers: { "pico-trim-seq": String(to) } });
      if (response?.status !== 200) {
        if (response !== null && response.status !== 503) model.report(`a trim to ${to} returned ${describe(response)}`);
        continue;
      }
      const start = Number(response.headers.get("pico-start-seq"));
      if (start < to || start > model.startMax) model.report(`a trim to ${to} returned the start offset ${start}`);
      model.startMin = Math.max(model.startMin, start);
      this.counts.trims += 1;
    }
    connection.close();
  }

  async #deleteLater(model: StreamModel, random: SeededRandom): Promise<void> {
    await Bun.sleep(random.below(1200));
    if (this.#isStopped) return;
    const connection = new HttpConnection(this.#ports[random.pick(["pico", "durableStreams"] as const)]);
    await this.#delete(connection, model);
    connection.close();
  }

  async #delete(connection: HttpConnection, model: StreamModel): Promise<void> {
    // An earlier delete whose response was lost in a kill may have succeeded.
    const mayBeGone = model.mayBeMissing;
    model.mayBeMissing = true;
    const response = await connection.request({ method: "DELETE", path: model.name });
    if (response?.status === 204 || (response?.status === 404 && mayBeGone)) {
      model.mayExist = false;
      this.counts.deletes += 1;
    } else if (response !== null && response.status !== 503) {
      model.report(`delete returned ${describe(response)}`);
    }
  }

  /** Reads and long-polls the streams under load. A record that was read once must remain. */
  async #readAlong(random: SeededRandom): Promise<void> {
    const connection = new HttpConnection(this.#ports.pico);
    while (!this.#isStopped) {
      const known = this.#active.filter(({ model }) => model.tailMin > 0 && model.mayExist);
      if (known.length === 0 || random.fraction() < 0.2) await Bun.sleep(10);
      if (known.length === 0) continue;
      const { model } = random.pick(known);
      const from = model.startMin + random.below(model.tailMin - model.startMin + 1);
      const page = await readPage(connection, model, from, PAGE_BYTES, from === model.tailMin ? "&live=long-poll" : "");
      this.counts.reads += 1;
      for (const { seq, body } of page?.records ?? []) model.observe(seq, body);
    }
    connection.close();
  }

  /** Creates streams with a first record and deletes most of them immediately, to generate commands and thus snapshots. */
  async #churn(random: SeededRandom): Promise<void> {
    const connection = new HttpConnection(this.#ports.pico);
    while (!this.#isStopped) {
      const model = await this.#create(random, false);
      if (model !== null && random.fraction() < 0.7) await this.#delete(connection, model);
      else if (model === null) await Bun.sleep(10);
    }
    connection.close();
  }
}

export function describeCounts(counts: LoadCounts): string {
  return Object.entries(counts)
    .filter(([, count]) => count > 0)
    .map(([name, count]) => `${count} ${name}`)
    .join(", ");
}
