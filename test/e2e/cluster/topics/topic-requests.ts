/** The plain HTTP requests that tests send to one topic, through any node. */
import type { TopicLayout } from "../../../../src/wire/schemas/topic-layout.ts";
import { ClusterClient } from "../cluster-client.ts";
import type { HttpRequest, HttpResponse } from "../http-connection.ts";
import { describe } from "../stream-requests.ts";
import type { KeyedRecord, Ledger } from "./ledger.ts";
import { ReadCheck } from "./read-check.ts";

/** Longer than it takes to fence a paused node, so that the node in between has to give up on it first. */
const ATTEMPT_MS = 15_000;
const REQUEST_MS_MAX = 120_000;

export type Reshape = { readonly split: number } | { readonly merge: readonly [number, number] };

export interface Page {
  readonly records: readonly KeyedRecord[];
  readonly position: string;
  readonly isUpToDate: boolean;
}

export function appendRequest(name: string, records: readonly KeyedRecord[], headers: Readonly<Record<string, string>> = {}): HttpRequest {
  const body = JSON.stringify({ records });
  return { method: "POST", path: name, headers: { "content-type": "application/vnd.picomq.batch+json", ...headers }, body };
}

export function reshapeRequest(name: string, reshape: Reshape): HttpRequest {
  return { method: "POST", path: `/_sys/topics${name}`, headers: { "content-type": "application/json" }, body: JSON.stringify(reshape) };
}

export function settingsRequest(name: string, changes: object): HttpRequest {
  return { method: "PATCH", path: `/_streams${name}`, headers: { "content-type": "application/json" }, body: JSON.stringify(changes) };
}

export function producerHeaders(id: string, seq: number): Record<string, string> {
  return { "pico-producer-id": id, "pico-producer-epoch": "0", "pico-producer-seq": String(seq) };
}

/** Has one request in flight at a time. Retries as `ClusterClient` does, and throws on an unexpected status. */
export class TopicRequests implements Disposable {
  readonly #client: ClusterClient;

  constructor(
    ports: readonly number[],
    readonly name: string,
  ) {
    this.#client = new ClusterClient(ports);
  }

  async send(request: HttpRequest, ...statuses: readonly number[]): Promise<HttpResponse> {
    const response = await this.#client.request({ timeoutMs: ATTEMPT_MS, ...request }, REQUEST_MS_MAX);
    if (!statuses.includes(response.status)) throw new Error(`${request.method} ${request.path} returned ${describe(response)}`);
    return response;
  }

  /** Sends the next request to another node. */
  switchNode(): void {
    this.#client.switchNode();
  }

  async create(shape: Readonly<Record<string, string>>): Promise<void> {
    await this.send({ method: "PUT", path: this.name, headers: { "content-type": "text/plain", ...shape } }, 200, 201);
  }

  append(records: readonly KeyedRecord[], headers: Readonly<Record<string, string>>): Promise<HttpResponse> {
    return this.send(appendRequest(this.name, records, headers), 200);
  }

  async layout(state: "active" | "all" = "active"): Promise<TopicLayout> {
    const path = `/_sys/topics${this.name}${state === "active" ? "?state=active" : ""}`;
    return JSON.parse((await this.send({ method: "GET", path }, 200)).body.toString());
  }

  /** Also accepts 409, which a retry gets if the response to a successful attempt was lost. */
  async reshape(reshape: Reshape): Promise<void> {
    await this.send(reshapeRequest(this.name, reshape), 200, 409);
  }

  /** A null position starts at the oldest records. */
  async read(position: string | null, query: string): Promise<Page> {
    const path = `${this.name}?format=json&${query}${position === null ? "" : `&position=${encodeURIComponent(position)}`}`;
    const { status, headers, body } = await this.send({ method: "GET", path }, 200, 204);
    const next = headers.get("pico-position");
    if (next === undefined) throw new Error(`GET ${path} returned no position`);
    const records = status === 204 ? [] : JSON.parse(body.toString());
    return { records, position: next, isUpToDate: headers.get("pico-up-to-date") === "true" };
  }

  /** Reads the whole topic, checks it against the ledger, and returns the number of records. */
  async verify(ledger: Ledger, isOrdered = true): Promise<number> {
    const acknowledged = ledger.snapshot();
    const check = new ReadCheck(ledger, isOrdered);
    for (let page: Page | null = null; page?.isUpToDate !== true; ) {
      page = await this.read(page?.position ?? null, "count=5000");
      check.accept(page.records);
    }
    check.requireAll(acknowledged);
    return check.count;
  }

  [Symbol.dispose](): void {
    this.#client.close();
  }
}
