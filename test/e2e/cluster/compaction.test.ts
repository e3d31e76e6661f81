/** A real node is killed while it compacts a stream, and is backed up in the end. */
import { expect, test } from "bun:test";
import { join } from "node:path";
import { PicoClient } from "../../../src/client/index.ts";
import { eventually } from "../../support/eventually.ts";
import { IS_LONG_RUN } from "../../support/long-run.ts";
import { PicoCommand } from "./pico-command.ts";
import { TestNode } from "./test-node.ts";

const TEST_MS = 240_000;
/** They alternate between two moments of a pass. */
const KILLS = IS_LONG_RUN ? 4 : 2;
const KEYS = 3000;
const BATCH_RECORDS = 200;
const WAIT_MS_MAX = 120_000;
/** Short, so that the kill follows the change of a metric at once. */
const POLL_MS = 1;
/** Frequent uploads, so that a pass is due in nearly every round of the cleaner. */
const FLAGS = ["--wal-upload-interval-ms", "100"];
const PADDING = "x".repeat(200);

type Update = { readonly key: string; readonly body: string | null };

const streamOf = (node: TestNode) => new PicoClient({ url: `http://127.0.0.1:${node.ports.pico}` }).stream("/state");

/** The update at each offset follows from the offset, so even one whose response is lost is known. */
function updateAt(seq: number): Update {
  return { key: `k${(seq * 7919) % KEYS}`, body: seq % 11 === 0 ? null : `${seq} ${PADDING}` };
}

async function metric(node: TestNode, name: string): Promise<number> {
  return Number(new RegExp(`^${name} (\\S+)`, "m").exec((await node.admin("/metrics")).body.toString())?.[1]);
}

/** Appends until the node dies. Returns the acknowledged tail. */
async function write(node: TestNode, from: number): Promise<number> {
  const headers = { "content-type": "application/vnd.picomq.batch+json" };
  for (let tail = from; ; tail += BATCH_RECORDS) {
    const body = JSON.stringify({ records: Array.from({ length: BATCH_RECORDS }, (_, at) => updateAt(tail + at)) });
    const response = await fetch(`http://127.0.0.1:${node.ports.pico}/state`, { method: "POST", headers, body }).catch(() => null);
    if (response === null) return tail;
    expect(response.status).toBe(200);
    await Bun.sleep(5);
  }
}

/** Checks that every record is at its offset, and that the stream has exactly the latest values. */
async function check(node: TestNode, acknowledged: number): Promise<{ readonly tail: number; readonly extraCount: number }> {
  const stream = streamOf(node);
  const { tail } = await stream.head();
  expect(tail).toBeGreaterThanOrEqual(acknowledged);
  const values = new Map<string, number>();
  let count = 0;
  for await (const record of stream.records({ live: "off" })) {
    const key = Buffer.from(record.key ?? []).toString();
    const expected = updateAt(record.seq);
    if (key !== expected.key || record.text() !== (expected.body ?? "")) throw new Error(`offset ${record.seq} has changed its record`);
    if (record.body === null) values.delete(key);
    else values.set(key, record.seq);
    count += 1;
  }
  // Any `KEYS` consecutive offsets have every key once.
  const latest = Array.from({ length: Math.min(KEYS, tail) }, (_, back) => tail - 1 - back).filter((seq) => updateAt(seq).body !== null);
  expect(values).toEqual(new Map(latest.map((seq) => [updateAt(seq).key, seq])));
  // The last record stays even if it is a tombstone.
  return { tail, extraCount: count - values.size - Number(updateAt(tail - 1).body === null) };
}

test(
  "kills lose no latest value and bring no deleted key back, and a backup has the compacted stream",
  async () => {
    await using node = await TestNode.create();
    await node.start(...FLAGS);
    await streamOf(node).create({ compact: true });
    await streamOf(node).updateSettings({ compactMaxLagMs: 1, tombstoneRetentionMs: 1500 });
    let tail = 0;
    for (let kill = 0; kill < KILLS; kill++) {
      const writing = write(node, tail);
      await eventually("a pass has completed", async () => (await metric(node, "pico_cleaner_passes_total")) > 0);
      // The first counter grows just before a base's object is stored, and the second just before it is swapped in.
      const name = kill % 2 === 0 ? "pico_cleaner_read_bytes_total" : "pico_cleaner_written_bytes_total";
      const before = await metric(node, name);
      await eventually(async () => (await metric(node, name)) !== before, WAIT_MS_MAX, POLL_MS);
      await node.process.kill();
      const acknowledged = await writing;
      await node.start(...FLAGS, "--pause-retention");
      ({ tail } = await check(node, acknowledged));
      await node.restart(...FLAGS);
    }
    await eventually("only the latest values are left", async () => {
      // A pass may drop a tombstone between two pages of a longer read.
      const { records, next } = await streamOf(node).read({ bytesMax: 4_000_000 });
      return next === tail && records.every(({ seq, body }) => seq >= tail - KEYS && (body !== null || seq === tail - 1));
    });

    const copy = join(node.folder, "backup");
    expect((await new PicoCommand(["backup", "--to", copy, "--data-dir", node.dataDirectory], {}).ended).exitCode).toBe(0);
    await using restored = await TestNode.create(copy);
    await restored.start();
    expect(await check(restored, tail)).toEqual({ tail, extraCount: 0 });
  },
  TEST_MS,
);
