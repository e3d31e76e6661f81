/** Some things keep a trim or a delete from freeing space. The errors name them, and their remedies work. */
import { expect } from "bun:test";
import { randomBytes } from "node:crypto";
import { MIB } from "../../../../src/lib/units.ts";
import { eventually } from "../../../support/eventually.ts";
import { fillDisk } from "../../../support/small-disk.ts";
import { diskTest } from "./disk-test.ts";
import { RECORD_BYTES, SmallNode } from "./small-node.ts";

const test = await diskTest("tmpfs");
const WAIT_MS = 60_000;
/** Long enough for the dead bytes of a delete to be found. */
const DEAD_SCAN_MS = 5000;

function whenRejectedWith(small: SmallNode, text: string): Promise<void> {
  return eventually(`a rejection says "${text}"`, async () => (await small.append("/s0")).body.toString().includes(text), WAIT_MS);
}

async function trimAll(small: SmallNode): Promise<void> {
  await small.call("POST", "/s0", undefined, { "pico-trim-seq": String(small.appendedBytes / RECORD_BYTES) });
}

async function setGcHold({ node }: SmallNode, request: object): Promise<void> {
  const options = { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(request) };
  expect((await fetch(`http://127.0.0.1:${node.ports.admin}/admin/gc`, options)).status).toBe(200);
}

async function bytesDroppedByMerges({ node }: SmallNode): Promise<number> {
  const metrics = (await node.admin("/metrics")).body.toString();
  return Number(/^pico_compaction_dropped_bytes_total\S* (\d+)/m.exec(metrics)?.[1]);
}

test("a table's trimmed records are exported in files that fit, although one file of them all would not", async () => {
  await using small = await SmallNode.create(64);
  await small.node.start();
  while (small.appendedBytes < 30 * MIB) await small.append("/s0");
  await small.call("PATCH", "/_streams/s0", { files: "iceberg", filesIntervalMs: 1000 });
  await trimAll(small);
  type Config = { filesStatus: { lagRecords: number; fileCount: number } };
  const status = async () => (await small.call<Config>("GET", "/_streams/s0")).filesStatus;
  await eventually("the table has every record", async () => (await status()).lagRecords === 0, 2 * WAIT_MS);
  expect((await status()).fileCount).toBeGreaterThan(1);
});

test("a rejection says that trimmed records wait for their export, and turning it off frees them", async () => {
  await using small = await SmallNode.create(64);
  await small.node.start();
  await small.fill();
  fillDisk(small.disk);
  await small.call("PATCH", "/_streams/s0", { files: "iceberg", filesIntervalMs: 1000 });
  await trimAll(small);
  await whenRejectedWith(small, "pico topic set NAME --files off");
  await small.call("PATCH", "/_streams/s0", { files: null });
  await small.expectSpaceFor(16 * MIB);
});

test("under a GC hold nothing is merged into the reserve, and a rejection names the hold", async () => {
  await using small = await SmallNode.create(64);
  await small.node.start();
  await small.fill(1);
  await setGcHold(small, { holdSeconds: 3600 });
  fillDisk(small.disk);
  await whenRejectedWith(small, "pico admin gc release");
  await small.deleteEvery(2);
  await Bun.sleep(DEAD_SCAN_MS);
  // The merges before the hold dropped a few bytes of indexes, but no record.
  expect(await bytesDroppedByMerges(small)).toBeLessThan(RECORD_BYTES / 2);
  await setGcHold(small, { release: true });
  await small.expectSpaceFor(8 * MIB);
  await small.verify();
});

test("a queue whose dead letters do not fit warns against trimming its source", async () => {
  await using small = await SmallNode.create(64);
  await small.node.start();
  await small.call("PUT", "/_sys/queues/jobs", {});
  const jobCount = 20;
  for (let count = 0; count < jobCount; count++) {
    const records = [{ body: randomBytes(RECORD_BYTES).toString("base64") }];
    await small.call("POST", "/jobs", { records }, { "content-type": "application/vnd.picomq.batch+json" });
  }
  await small.fill();
  for (let count = 0; count < jobCount; count++) {
    const { messages } = await small.call<{ messages: { receipt: string }[] }>("POST", "/_sys/queues/jobs/receive", { max: 1 });
    await small.call("POST", "/_sys/queues/jobs/settle", { reject: messages.map(({ receipt }) => ({ receipt, error: "no" })) });
  }
  const isWarned = async () => JSON.stringify(await small.call("GET", "/_sys/queues/jobs")).includes("trimming /jobs would lose them");
  await eventually("the queue warns", isWarned, WAIT_MS);
});
