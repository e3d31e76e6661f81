/** `picomq/testing` from its sources. `test/e2e/package` runs the packed one under each test runner. */
import { expect, jest, setDefaultTimeout, test } from "bun:test";
import { type StartPicoOptions, startPico } from "../../src/testing/index.ts";

setDefaultTimeout(120_000);

test("nodes that start together have their own data, and serve on every address", async () => {
  const [first, second] = await Promise.all([startPico(), startPico()]);
  await using pico = first;
  await using other = second;
  await pico.client.stream("/orders").create();
  expect((await other.client.listPage()).items).toEqual([]);

  expect((await fetch(`${pico.durableStreamsUrl}/orders`, { method: "HEAD" })).headers.has("stream-next-offset")).toBe(true);
  expect((await fetch(`${pico.adminUrl}/ready`)).status).toBe(200);
  const headers = { "x-amz-target": "AmazonSQS.ListQueues", "content-type": "application/x-amz-json-1.0" };
  expect((await fetch(pico.sqsUrl, { method: "POST", headers, body: "{}" })).status).toBe(200);
  const { hostname, port } = new URL(`tcp://${pico.kafkaAddress}`);
  (await Bun.connect({ hostname, port: Number(port), socket: { data() {} } })).end();

  await pico.stop();
  await expect(fetch(pico.url)).rejects.toThrow();
});

test("a batch waits and starts although the test's timers are fake", async () => {
  await using pico = await startPico();
  const queue = pico.client.queue("visits");
  await queue.create();
  for (const page of ["/home", "/pricing"]) await queue.send(page);
  const batches: unknown[] = [];
  jest.useFakeTimers();
  try {
    await queue.workBatch((jobs) => batches.push(jobs.map((job) => job.json())), { waitMs: 50, untilEmpty: true });
  } finally {
    jest.useRealTimers();
  }
  expect(batches).toEqual([["/home", "/pricing"]]);
});

test.each([
  [{ args: [] }, 'no option "args"'],
  [{ flags: "--no-kafka" }, "pass an array of strings"],
  [{ flags: ["--kafka-partitions", 4] }, "flags[1] is a number"],
  [{ flags: ["--protocol", "ds"] }, "use durableStreamsUrl"],
  [{ timeoutMs: 0 }, "timeoutMs"],
])("the options %j are rejected", async (options, message) => {
  await expect(startPico(options as StartPicoOptions)).rejects.toThrow(message);
});
