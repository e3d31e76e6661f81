/**
 * Receives whose responses are lost. In every phase, a reported loss gives the attempt back, and SQS repeats a receive with the same
 * `ReceiveRequestAttemptId`.
 */
import { deepStrictEqual, strictEqual } from "node:assert";
import type { PostgresCluster } from "../../../postgres-cluster.ts";
import { BATCH_MS_MAX, type Clients, type Leftover } from "../leftover.ts";

const QUEUE = "lost-receives";
const FIFO_QUEUE = "lost-receives.fifo";
/** One for each phase, and one for the end. */
const JOB_COUNT = 10;
const WAIT_SECONDS = 20;

interface SqsMessages {
  readonly Messages?: readonly { readonly Body: string; readonly ReceiptHandle: string }[];
}

export class LostReceives implements Leftover {
  readonly claim = "a lost receive of a job that the old release has stored can be reported or repeated";
  #fifoUrl = "";

  constructor(
    private readonly clients: Clients,
    private readonly cluster: PostgresCluster,
    private readonly sqsPorts: readonly number[],
  ) {}

  async create(): Promise<void> {
    const queue = this.clients.old.queue<number>(QUEUE);
    await queue.create({ attemptsMax: 1, leaseMs: BATCH_MS_MAX });
    const Attributes = { FifoQueue: "true", ContentBasedDeduplication: "true", VisibilityTimeout: String(BATCH_MS_MAX / 1000) };
    this.#fifoUrl = (await this.#callSqs<{ QueueUrl: string }>(1, "CreateQueue", { QueueName: FIFO_QUEUE, Attributes })).QueueUrl;
    for (let number = 0; number < JOB_COUNT; number++) {
      await queue.send(number);
      await this.#callSqs(1, "SendMessage", { QueueUrl: this.#fifoUrl, MessageBody: String(number), MessageGroupId: "orders" });
    }
  }

  async add(): Promise<void> {
    const queue = this.clients.old.queue<number>(QUEUE);
    const { succeeded: nextNumber } = await queue.describe();
    await this.#receiveAndReportLoss(1);
    const again = await queue.receive({ max: 1, waitMs: 1000 * WAIT_SECONDS });
    deepStrictEqual(
      again.map((message) => [message.json(), message.attempt]),
      [[nextNumber, 1]],
    );
    await queue.settle({ ack: again.map(({ receipt }) => receipt) });

    const [first, repeat] = await this.#receiveTwiceFromSqs(1);
    strictEqual(first.length, 1);
    deepStrictEqual(repeat, first);
    await this.#callSqs(1, "DeleteMessage", { QueueUrl: this.#fifoUrl, ReceiptHandle: first[0]?.ReceiptHandle });
  }

  async finish(): Promise<string[]> {
    await this.add();
    return [];
  }

  async #receiveAndReportLoss(nodeId: number): Promise<void> {
    const url = `http://127.0.0.1:${this.cluster.node(nodeId).ports.pico}/_sys/queues/${QUEUE}`;
    const headers = { "content-type": "application/json" };
    const requestId = crypto.randomUUID();
    const { messages } = await post<{ messages: { receipt: string }[] }>(`${url}/receive`, headers, {
      requestId,
      waitMs: 1000 * WAIT_SECONDS,
    });
    strictEqual(messages.length, 1);
    await post(`${url}/settle`, headers, { lostRequests: [requestId] });
  }

  async #receiveTwiceFromSqs(nodeId: number) {
    const request = { QueueUrl: this.#fifoUrl, ReceiveRequestAttemptId: crypto.randomUUID(), WaitTimeSeconds: WAIT_SECONDS };
    const receive = async () => (await this.#callSqs<SqsMessages>(nodeId, "ReceiveMessage", request)).Messages ?? [];
    return [await receive(), await receive()] as const;
  }

  #callSqs<Response>(nodeId: number, action: string, request: object): Promise<Response> {
    const headers = { "content-type": "application/x-amz-json-1.0", "x-amz-target": `AmazonSQS.${action}` };
    return post(`http://127.0.0.1:${this.sqsPorts[nodeId - 1]}/`, headers, request);
  }
}

async function post<Response>(url: string, headers: Record<string, string>, request: object): Promise<Response> {
  const response = await fetch(url, { method: "POST", headers, body: JSON.stringify(request) });
  const text = await response.text();
  if (!response.ok) throw new Error(`POST ${url} got ${response.status}: ${text}`);
  return JSON.parse(text || "{}");
}
