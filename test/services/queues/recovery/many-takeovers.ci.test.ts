/** A takeover of an id is remembered for as long as its dead letter exists, however many there are. */
import { expect, test } from "bun:test";
import { Stage } from "../service/hosting/stage.ts";

const JOB_COUNT = 50_000;
const BATCH = 1000;
const WINDOW_MS = 1000;

test("a redrive skips 50,000 letters whose ids are taken, after a restart", async () => {
  using stage = await Stage.start();
  const { node } = stage;
  node.setMemoryLevel("ok");
  const queue = await stage.create({ deduplicationMs: WINDOW_MS });
  const runAll = async (count: number, settlementOf: (receipts: string[]) => object) => {
    for (let from = 0; from < count; from += BATCH) {
      const records = Array.from({ length: BATCH }, (_, at) => ({
        body: "a",
        headers: [{ name: "pico-message-id", value: `order ${from + at}` }],
      }));
      await node.request("POST", "/jobs", { records }, { "content-type": "application/vnd.picomq.batch+json" });
      await queue.settle(settlementOf((await queue.receive(BATCH)).map(({ receipt }) => receipt)));
    }
  };
  await runAll(JOB_COUNT + BATCH, (receipts) => ({ reject: receipts.map((receipt) => ({ receipt, error: "bad" })) }));
  expect((await queue.call("GET", "")).dead).toBe(JOB_COUNT + BATCH);
  await node.jump(2 * WINDOW_MS);
  await runAll(JOB_COUNT, (ack) => ({ ack }));
  await node.jump(11_000);
  node.crash();
  await node.start();
  expect(await queue.call("POST", "/redrive")).toEqual({ redriven: BATCH, skipped: JOB_COUNT });
});
