/** The lists and descriptions of each protocol, with their default page sizes. */
import type { ApiName } from "../../src/api/kafka/wire/apis.ts";
import type { RequestBody } from "../../src/api/kafka/wire/frames.ts";
import type { Sparse } from "../../src/api/kafka/wire/schema.ts";
import { RawKafkaClient } from "../../test/api/kafka/support/raw-client.ts";
import { RawSqsClient } from "../../test/api/sqs/support/raw-client.ts";
import { QUEUE, SUBSCRIPTION } from "./fill.ts";
import type { AgedNode, Outcome } from "./node.ts";

/** Makes one request, and returns the size of the response. */
type List = (node: AgedNode) => Promise<number>;

const LISTS: Readonly<Record<string, List>> = {
  "Pico: streams": ({ pico }) => sizeOf(`${pico}/`),
  "Pico: groups": ({ pico }) => sizeOf(`${pico}/_groups`),
  "Pico: groups by use": ({ pico }) => sizeOf(`${pico}/_groups?order=use`),
  "Pico: queues": ({ pico }) => sizeOf(`${pico}/_sys/queues`),
  "Pico: a queue": ({ pico }) => sizeOf(`${pico}/_sys/queues/${QUEUE}`),
  "Pico: dead letters": ({ pico }) => sizeOf(`${pico}/_sys/queues/${QUEUE}/dead`),
  "Pico: dead jobs": ({ pico }) => sizeOf(`${pico}/_sys/queues/${QUEUE}/messages?state=dead`),
  "Pico: subscriptions": ({ pico }) => sizeOf(`${pico}/_sys/subscriptions`),
  "Pico: 1,000 links of a subscription": ({ pico }) => sizeOf(`${pico}/_sys/subscriptions/${SUBSCRIPTION}?limit=1000`),
  "Durable Streams: subscriptions": ({ durableStreams }) => sizeOf(`${durableStreams}/__ds/subscriptions`),
  "Durable Streams: a whole subscription": ({ durableStreams }) => sizeOf(`${durableStreams}/__ds/subscriptions/${SUBSCRIPTION}`),
  "SQS: ListQueues": (node) => sqsSizeOf(node, "ListQueues", {}),
  "SQS: ListDeadLetterSourceQueues": (node) =>
    sqsSizeOf(node, "ListDeadLetterSourceQueues", { QueueUrl: new RawSqsClient(node.sqs).queue(QUEUE).url }),
  "admin: catalog": ({ admin }) => sizeOf(`${admin}/admin/catalog`),
  "admin: cluster": ({ admin }) => sizeOf(`${admin}/admin/cluster`),
  "admin: nodes": ({ admin }) => sizeOf(`${admin}/admin/nodes`),
  "admin: largest streams": ({ admin }) => sizeOf(`${admin}/admin/space`),
  "admin: transactions": ({ admin }) => sizeOf(`${admin}/admin/transactions`),
  "admin: metrics": ({ admin }) => sizeOf(`${admin}/metrics`),
  "Kafka: all topics": (node) => kafkaSizeOf(node, "Metadata", 12, { topics: null }),
  "Kafka: ListTransactions": (node) => kafkaSizeOf(node, "ListTransactions", 0, {}),
  "Kafka: ListGroups": (node) => kafkaSizeOf(node, "ListGroups", 5, {}),
};

export function listsOf(node: AgedNode): [what: string, work: () => Promise<Outcome>][] {
  return Object.entries(LISTS).map(([what, list]) => [what, () => timeList(node, list)]);
}

async function timeList(node: AgedNode, list: List): Promise<Outcome> {
  const startedMs = performance.now();
  const bytes = await list(node);
  return { ms: performance.now() - startedMs, bytes };
}

async function sizeOf(url: string, request: RequestInit = {}): Promise<number> {
  const response = await fetch(url, request);
  if (!response.ok) throw new Error(`${url} returned ${response.status}: ${await response.text()}`);
  return (await response.arrayBuffer()).byteLength;
}

async function sqsSizeOf({ sqs }: AgedNode, action: string, input: object): Promise<number> {
  const body = JSON.stringify(input);
  return sizeOf(sqs, { method: "POST", headers: await new RawSqsClient(sqs).headersOf(action, body), body });
}

async function kafkaSizeOf<Api extends ApiName>(
  node: AgedNode,
  api: Api,
  version: number,
  body: Sparse<RequestBody<Api>>,
): Promise<number> {
  using client = await RawKafkaClient.connect(node.kafkaPort);
  client.send(api, version, body);
  return (await client.nextFrame()).length;
}
