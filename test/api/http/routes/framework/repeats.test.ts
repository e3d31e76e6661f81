import { expect, spyOn, test } from "bun:test";
import { PicoClient } from "../../../../../src/client/index.ts";
import { PicoError } from "../../../../../src/lib/errors.ts";
import { PayloadCluster } from "../../../../services/payloads/payload-cluster.ts";

type TestRequest = readonly [method: string, path: string, body?: object];

const QUEUE = "/_sys/queues/jobs";
const SUBSCRIPTION = { type: "pull-wake", streams: ["orders"], wake_stream: "wakes" };
const COMMIT: TestRequest = ["PUT", "/_groups/billing/offsets", { offsets: { "/orders": { position: 0 } } }];

function send(url: string, [method, path, body]: TestRequest): Promise<Response> {
  return fetch(url + path, { method, body: JSON.stringify(body), headers: { "content-type": "application/json" } });
}

/** Starts a node that has a queue, a group and a subscription, and whose writes then fail as they do while the WAL takes no writes. */
async function startWithOutage(cluster: PayloadCluster) {
  const node = await cluster.start();
  const setup: TestRequest[] = [
    ["PUT", "/orders"],
    ["PUT", "/wakes"],
    ["PUT", QUEUE, {}],
    ["POST", `${QUEUE}/messages`, { body: "first" }],
    ["PUT", `${QUEUE}/schedules/nightly`, { cron: "0 0 * * *", body: "tick" }],
    ["PUT", "/_sys/subscriptions/first", SUBSCRIPTION],
  ];
  for (const request of setup) expect((await send(node.url, request)).ok).toBe(true);
  expect((await send(node.url, COMMIT)).ok).toBe(true);
  const failure = new PicoError("durability", "the WAL takes no writes");
  const outage = new DisposableStack();
  for (const write of ["append", "create"] as const) outage.use(spyOn(node.core.streams, write).mockRejectedValue(failure));
  return { node, outage };
}

const REPEATABLE: TestRequest[] = [
  ["PUT", "/_groups/billing/offsets", { offsets: { "/orders": { position: 0, metadata: "changed" } } }],
  ["POST", "/_groups/billing/members", { subscription: ["/orders"], instanceId: "one" }],
  ["POST", `${QUEUE}/receive`, {}],
  ["POST", `${QUEUE}/messages`, { body: "a", id: "order-7" }],
  ["POST", `${QUEUE}/schedules/nightly/run?id=once`],
  ["PUT", "/_sys/subscriptions/second", SUBSCRIPTION],
];

test.each(REPEATABLE.map((request) => [request]))("%j gets 504 during an outage of the WAL, and succeeds after it", async (request) => {
  await using cluster = new PayloadCluster();
  const { node, outage } = await startWithOutage(cluster);
  const response = await send(node.url, request);
  expect([response.status, response.headers.get("retry-after")]).toEqual([504, "1"]);
  expect(await response.text()).toMatch(/"(durability|unknown_outcome)"/i);
  outage.dispose();
  expect((await send(node.url, request)).ok).toBe(true);
});

const UNREPEATABLE: TestRequest[] = [
  ["POST", `${QUEUE}/messages`, { body: "a" }],
  ["POST", `${QUEUE}/schedules/nightly/run`],
  ["POST", "/_groups/billing/members", { subscription: ["/orders"] }],
  ["POST", "/_groups/billing/members", { subscription: ["/orders"], memberId: "", instanceId: "" }],
  ["POST", `${QUEUE}/purge`, {}],
  ["POST", "/orders", { total: 7 }],
];

test.each(UNREPEATABLE.map((request) => [request]))("%j gets 500 during an outage, because a repeat could do harm", async (request) => {
  await using cluster = new PayloadCluster();
  const { node } = await startWithOutage(cluster);
  const response = await send(node.url, request);
  expect([response.status, response.headers.get("retry-after")]).toEqual([500, null]);
});

test("the client reports a 504 with the server's code, as an unknown outcome that may be retried", async () => {
  await using cluster = new PayloadCluster();
  const { node } = await startWithOutage(cluster);
  const queue = new PicoClient({ url: node.url, retry: { attemptsMax: 1 } }).queue("jobs");
  await expect(queue.updateSettings({ paused: true })).rejects.toMatchObject({
    status: 504,
    code: "durability",
    isRetryable: true,
    isOutcomeUnknown: true,
  });
});
