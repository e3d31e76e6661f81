/** The requests that the tests of topics over HTTP share. Each `TopicRequests` has a name of its own. */
import { expect } from "bun:test";

export interface Endpoints {
  readonly pico: string;
  readonly durableStreams: string;
}

export interface ReadRecord {
  readonly segment: number;
  readonly seq: number;
  readonly timestamp: number;
  readonly key?: string;
  readonly body: string;
}

export const KEYS = Array.from({ length: 16 }, (_, at) => `key-${at}`);
export const producer = (seq: number, epoch = 0, id = "p") => ({
  "pico-producer-id": id,
  "pico-producer-epoch": `${epoch}`,
  "pico-producer-seq": `${seq}`,
});

export async function errorOf(pending: Promise<Response>): Promise<string> {
  const response = await pending;
  const text = await response.text();
  if (!text.startsWith("{")) return `${response.status} ${text}`;
  const { error, message } = JSON.parse(text);
  return `${response.status} ${error}: ${message}`;
}

/** Returns the bodies of each key, in the order in which they were read. */
export function bodiesByKey(records: readonly ReadRecord[]): Record<string, string> {
  const groups = Map.groupBy(records, ({ key }) => key ?? "");
  return Object.fromEntries([...groups].map(([key, group]) => [key, group.map(({ body }) => body).join("")]));
}

export const everyKeyHas = (bodies: string) => Object.fromEntries(KEYS.map((key) => [key, bodies]));

let nameCount = 0;

export class TopicRequests {
  readonly name = `/topic-${nameCount++}`;
  readonly url: string;
  readonly durableUrl: string;

  constructor(private readonly endpoints: Endpoints) {
    this.url = endpoints.pico + this.name;
    this.durableUrl = endpoints.durableStreams + this.name;
  }

  put(headers: Record<string, string> = {}, body?: string) {
    return fetch(this.url, { method: "PUT", headers: { "content-type": "text/plain", ...headers }, body });
  }

  async create(headers: Record<string, string>) {
    expect((await this.put(headers)).status).toBe(201);
    return this;
  }

  post(body: string, headers: Record<string, string> = {}, query = "") {
    return fetch(this.url + query, { method: "POST", headers, body });
  }

  /** Appends one record with this body to each key. */
  batch(body: string, headers: Record<string, string> = {}, keys = KEYS) {
    const records = keys.map((key) => ({ key, body }));
    return this.post(JSON.stringify({ records }), { "content-type": "application/vnd.picomq.batch+json", ...headers });
  }

  patch(change: object) {
    return fetch(`${this.endpoints.pico}/_streams${this.name}`, { method: "PATCH", body: JSON.stringify(change) });
  }

  system(change?: object) {
    return fetch(
      `${this.endpoints.pico}/_sys/topics${this.name}`,
      change === undefined ? {} : { method: "POST", body: JSON.stringify(change) },
    );
  }

  async reshape(change: object) {
    const response = await this.system(change);
    expect([response.status, await response.text()]).toEqual([200, expect.any(String)]);
  }

  async segments() {
    return (
      (await (await this.system()).json()) as { segments: { id: number; state: string; startSeq: number; finalSeq: number | null }[] }
    ).segments;
  }

  /** Reads pages until one is up to date. */
  async read(start = "", more = "") {
    const records: ReadRecord[] = [];
    for (let from = start; ; ) {
      const response = await fetch(`${this.url}?${from}${more}`);
      if (response.status !== 200) throw new Error(await errorOf(Promise.resolve(response)));
      records.push(...((await response.json()) as ReadRecord[]));
      from = `position=${response.headers.get("pico-position")}`;
      if (response.headers.has("pico-up-to-date")) return { records, from, isClosed: response.headers.has("pico-closed") };
    }
  }

  /** Appends the bodies 1 to 4 to each key, with two splits and a merge in between. Leaves the segments 3 and 5 active. */
  async withHistory(headers: Record<string, string> = {}) {
    await this.create({ "pico-segments": "1..8", ...headers });
    for (const [at, change] of [{ split: 0 }, { split: 1 }, { merge: [4, 2] }].entries()) {
      await this.batch(String(at + 1));
      await this.reshape(change);
    }
    await this.batch("4");
    return this;
  }
}
