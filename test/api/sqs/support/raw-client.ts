/** A small SQS client that shows responses as they are. It signs with the AWS SDK's signer if it has keys. */
import { createHash, createHmac } from "node:crypto";
import { SignatureV4 } from "@smithy/signature-v4";
import type { SqsKeys } from "../../../../src/services/auth/sqs-keys.ts";

// biome-ignore lint/suspicious/noExplicitAny: tests look into responses of many shapes
export type Json = any;

export interface Reply {
  readonly status: number;
  /** The code of the error, or null on success. */
  readonly code: string | null;
  readonly body: Json;
}

export interface Message {
  readonly MessageId: string;
  readonly ReceiptHandle: string;
  readonly Body: string;
  readonly [member: string]: Json;
}

export class RawSqsClient {
  constructor(
    readonly url: string,
    private readonly keys: SqsKeys | null = null,
  ) {}

  /** Returns the headers of a request in the JSON protocol. */
  async headersOf(action: string, body: string, signingDate = new Date()): Promise<Record<string, string>> {
    const { host, hostname } = new URL(this.url);
    const headers = { host, "content-type": "application/x-amz-json-1.0", "x-amz-target": `AmazonSQS.${action}` };
    if (this.keys === null) return headers;
    const request = { method: "POST", protocol: "http:", hostname, path: "/", headers, body };
    return (await signerOf(this.keys).sign(request, { signingDate })).headers;
  }

  async attempt(action: string, input: object = {}, signal: AbortSignal | null = null): Promise<Reply> {
    const body = JSON.stringify(input);
    return replyOf(await fetch(this.url, { method: "POST", headers: await this.headersOf(action, body), body, signal }));
  }

  /** Throws unless the action succeeds. */
  async call(action: string, input: object = {}): Promise<Json> {
    const { code, body } = await this.attempt(action, input);
    if (code !== null) throw new Error(`${action} failed with ${code}: ${body.message}`);
    return body;
  }

  /** Sends a form in the query protocol, unsigned. */
  async query(parameters: Record<string, string>, url = this.url): Promise<{ readonly status: number; readonly xml: string }> {
    const response = await fetch(url, { method: "POST", body: new URLSearchParams(parameters) });
    return { status: response.status, xml: await response.text() };
  }

  /** A name that ends with `.fifo` makes a FIFO queue. */
  async createQueue(name: string, attributes: Record<string, string> = {}): Promise<RawQueue> {
    const Attributes = { ...(name.endsWith(".fifo") && { FifoQueue: "true" }), ...attributes };
    return new RawQueue(this, name, (await this.call("CreateQueue", { QueueName: name, Attributes })).QueueUrl);
  }

  queue(name: string): RawQueue {
    return new RawQueue(this, name, `${this.url}/000000000000/${name}`);
  }
}

export class RawQueue {
  constructor(
    private readonly client: RawSqsClient,
    readonly name: string,
    readonly url: string,
  ) {}

  get arn(): string {
    return `arn:aws:sqs:us-east-1:000000000000:${this.name}`;
  }

  attempt(action: string, input: object = {}, signal: AbortSignal | null = null): Promise<Reply> {
    return this.client.attempt(action, { QueueUrl: this.url, ...input }, signal);
  }

  call(action: string, input: object = {}): Promise<Json> {
    return this.client.call(action, { QueueUrl: this.url, ...input });
  }

  send(MessageBody: string, input: object = {}): Promise<Json> {
    return this.call("SendMessage", { MessageBody, ...input });
  }

  /** Asks for ten messages, with all of their attributes. */
  async receive(input: object = {}): Promise<Message[]> {
    const everything = { MaxNumberOfMessages: 10, AttributeNames: ["All"], MessageAttributeNames: ["All"] };
    return (await this.call("ReceiveMessage", { ...everything, ...input })).Messages ?? [];
  }

  async receiveBodies(input: object = {}): Promise<string[]> {
    return (await this.receive(input)).map(({ Body }) => Body);
  }

  async attributes(): Promise<Record<string, string>> {
    return (await this.call("GetQueueAttributes", { AttributeNames: ["All"] })).Attributes;
  }

  /** Returns the numbers of visible, invisible and delayed messages. */
  async counts(): Promise<number[]> {
    const attributes = await this.attributes();
    return ["", "NotVisible", "Delayed"].map((kind) => Number(attributes[`ApproximateNumberOfMessages${kind}`]));
  }
}

export async function replyOf(response: Response): Promise<Reply> {
  const text = await response.text();
  const body = text === "" || text.startsWith("{") ? JSON.parse(text || "{}") : { message: text };
  const code =
    response.headers.get("x-amzn-query-error")?.split(";")[0] ?? body.__type?.split("#").at(-1) ?? /<Code>(.*?)</.exec(text)?.[1];
  return { status: response.status, code: response.ok ? null : (code ?? String(response.status)), body };
}

export function signerOf(credentials: SqsKeys): SignatureV4 {
  return new SignatureV4({ service: "sqs", region: "us-east-1", credentials, sha256: Sha256 });
}

class Sha256 {
  readonly #hash;

  constructor(secret?: string | ArrayBuffer | ArrayBufferView) {
    this.#hash = secret === undefined ? createHash("sha256") : createHmac("sha256", secret as string | Uint8Array);
  }

  update(data: string | ArrayBuffer | ArrayBufferView): void {
    this.#hash.update(data as string | Uint8Array);
  }

  async digest(): Promise<Uint8Array> {
    return this.#hash.digest();
  }
}
