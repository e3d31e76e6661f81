/** The messages of a FIFO group are the jobs of one key, so a workflow can take them. */
import { expect, test } from "bun:test";
import { PicoClient } from "../../../src/client/index.ts";
import { useSqsNode } from "./support/sqs-node.ts";

const { node, client } = await useSqsNode();

test("a job takes the later messages of its group, whose ids go on dropping repeats", async () => {
  const sqsQueue = await client.createQueue("chats.fifo", { FifoQueue: "true" });
  const send = (text) => sqsQueue.send(JSON.stringify(text), { MessageGroupId: "ann", MessageDeduplicationId: text });
  for (const text of ["one", "two", "three"]) await send(text);

  const stop = new AbortController();
  let texts = [];
  const converse = async (job) => {
    texts = [job.json(), await job.next("second", 60_000), await job.next("third", 60_000)];
    stop.abort();
  };
  await new PicoClient({ url: node.pico }).queue("chats.fifo").work(converse, { signal: stop.signal });
  expect(texts).toEqual(["one", "two", "three"]);
  await send("two");
  expect(await sqsQueue.receive({ MaxNumberOfMessages: 10 })).toEqual([]);
});
