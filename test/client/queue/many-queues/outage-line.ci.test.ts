/** What a worker of many queues prints in an outage, if it has no `onError`. */
import { expect, spyOn, test } from "bun:test";
import { PicoClient } from "../../../../src/client/index.ts";

test.each([
  { queueCount: 5, start: "queue q0, q1, q2, q3, q4: retrying: " },
  { queueCount: 1001, start: "queue q0, q1, q2, q3, q4 and 996 more: retrying: " },
])("the line names at most five of $queueCount queues", async ({ queueCount, start }) => {
  const stopping = new AbortController();
  using warn = spyOn(console, "warn").mockImplementation(() => stopping.abort());
  using server = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    fetch: () => Response.json({ error: "unavailable", message: "the node is stopping" }, { status: 503 }),
  });
  const queues = Array.from({ length: queueCount }, (_, at) => `q${at}`);
  await new PicoClient({ url: server.url.origin }).work(queues, () => {}, { signal: stopping.signal });
  expect(warn.mock.calls[0]?.[0]).toStartWith(start);
});
