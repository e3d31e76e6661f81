/** The requests for one queue, as a program without a client library sends them. */
import { SQS_LABEL_PREFIX } from "../../../src/wire/queue-settings.ts";
import type { PayloadCluster, PayloadNode } from "../payloads/payload-cluster.ts";

export interface JsonMessage {
  readonly receipt: string;
  readonly attempt: number;
  readonly seq: number;
  readonly segment?: number;
  readonly key?: string;
  readonly body: string;
  readonly headers?: readonly { readonly name: string; readonly value: string }[];
  readonly payload?: { readonly url: string };
}

export const bodiesOf = (messages: readonly JsonMessage[]): string[] => messages.map(({ body }) => body);
export const receiptsOf = (messages: readonly JsonMessage[]): string[] => messages.map(({ receipt }) => receipt);

export class QueueRequests {
  constructor(
    readonly cluster: PayloadCluster,
    readonly node: PayloadNode,
    readonly name = "jobs",
    readonly source = `/${name}`,
  ) {}

  static async create(cluster: PayloadCluster, settings: object = {}): Promise<QueueRequests> {
    const queue = new QueueRequests(cluster, await cluster.start());
    await queue.call("PUT", "", settings);
    return queue;
  }

  /** Kills the node and starts it again. */
  async restart(): Promise<QueueRequests> {
    return new QueueRequests(this.cluster, await this.cluster.start(), this.name, this.source);
  }

  fetch(method: string, path: string, body?: object): Promise<Response> {
    return fetch(`${this.node.url}/_sys/queues/${this.name}${path}`, { method, body: body === undefined ? null : JSON.stringify(body) });
  }

  async call<Result = Record<string, unknown>>(method: string, path: string, body?: object): Promise<Result> {
    // Only the SQS API can set its labels, so they go straight to the service.
    if (path === "" && Object.keys(body?.labels ?? {}).some((name) => name.startsWith(SQS_LABEL_PREFIX))) {
      const { labels, ...settings } = body;
      await this.call(method, path, settings);
      await this.node.core.queues.update(this.name, { labels });
      return this.call("GET", "");
    }
    const response = await this.fetch(method, path, body);
    if (!response.ok) throw new Error(await response.text());
    return (await response.json()) as Result;
  }

  /** Returns the status and the message of an error. */
  async errorOf(method: string, path: string, body?: object): Promise<string> {
    const response = await this.fetch(method, path, body);
    return `${response.status} ${((await response.json()) as { message: string }).message}`;
  }

  async send(body: string, headers: Record<string, string> = {}): Promise<void> {
    const response = await fetch(this.node.url + this.source, { method: "POST", body, headers });
    if (!response.ok) throw new Error(await response.text());
  }

  async sendAll(records: readonly (string | object)[]): Promise<void> {
    const response = await this.node.appendBatch(
      this.source,
      records.map((record) => (typeof record === "string" ? { body: record } : record)),
    );
    if (!response.ok) throw new Error(await response.text());
  }

  async receive(request: object = {}): Promise<JsonMessage[]> {
    return (await this.call<{ messages: JsonMessage[] }>("POST", "/receive", { max: 100, ...request })).messages;
  }

  async receiveOne(request: object = {}): Promise<JsonMessage> {
    const [message] = await this.receive({ ...request, max: 1 });
    if (message === undefined) throw new Error("no message is ready");
    return message;
  }

  /** Returns the stale receipts. */
  async settle(settlement: object): Promise<string[]> {
    return (await this.call<{ stale: string[] }>("POST", "/settle", settlement)).stale;
  }

  describe(): Promise<Record<string, unknown>> {
    return this.call("GET", "");
  }

  async dead(): Promise<(JsonMessage & { readonly error: string; readonly attempts: number })[]> {
    return (await this.call<{ messages: [] }>("GET", "/dead")).messages;
  }
}
