/** An SQS client replays no steps. */
import { expect, test } from "bun:test";
import { PicoClient } from "../../../src/client/index.ts";
import { eventually } from "../../support/eventually.ts";
import { useSqsNode } from "./support/sqs-node.ts";

const { node, client } = await useSqsNode();

test("a job with a failed step is kept for a client that can replay that", async () => {
  const sqsQueue = await client.createQueue("orders");
  const queue = new PicoClient({ url: node.pico }).queue("orders");
  const ref = await queue.send("refunded");
  const [{ receipt }] = await queue.receive();
  const step = { type: "failed", name: "ship", value: { attempt: 1, error: { name: "Error", message: "lost" } } };
  await fetch(`${node.pico}/_sys/queues/orders/messages/${ref}/steps`, {
    method: "POST",
    body: JSON.stringify({ receipt, from: 0, step }),
  });
  await queue.settle({ release: [receipt] });
  await sqsQueue.send("plain");

  expect(await sqsQueue.receive({ MaxNumberOfMessages: 10 })).toMatchObject([{ Body: "plain" }]);
  await eventually("our client gets the job", async () => (await queue.receive({ waitMs: 1000 })).some((job) => job.ref === ref));
});
