/** A node fills a real file system, and gets out of that with nothing but deletes, trims or retention. */

import { expect } from "bun:test";
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { MIB } from "../../../../src/lib/units.ts";
import { longTest } from "../../../support/long-run.ts";
import { fillDisk } from "../../../support/small-disk.ts";
import { diskTest } from "./disk-test.ts";
import { RECORD_BYTES, SmallNode } from "./small-node.ts";

/** A full disk accepts appends again only once this much is available. */
const SLACK_BYTES = 4 * MIB;

const test = await diskTest("tmpfs");
const ext4Test = await diskTest("ext4");

longTest(
  "one stream fills 300 MiB, and after restarts a trim, retention and a delete each free space",
  async () => {
    await using small = await SmallNode.create(300);
    const { node } = small;
    await node.start();
    const rejection = await small.fill();
    expect([rejection.status, rejection.headers.get("retry-after")]).toEqual([503, "1"]);
    expect(JSON.parse(rejection.body.toString())).toMatchObject({ error: "unavailable", message: small.fullMessage });
    const storedBytes = small.appendedBytes;
    expect(storedBytes).toBeGreaterThan(180 * MIB);

    await node.restart();
    await small.verify();
    await small.call("POST", "/s0", undefined, { "pico-trim-seq": String(Math.floor(storedBytes / RECORD_BYTES / 4)) });
    await small.expectSpaceFor(storedBytes / 16);

    await small.fill();
    expect(await node.process.stop()).toBe(0);
    await node.start();
    await small.call("PATCH", "/_streams/s0", { retentionBytes: storedBytes / 2 });
    await small.expectSpaceFor(storedBytes / 8);
    await small.delete("/s0");
    await small.expectSpaceFor(storedBytes / 2);
    await small.verify();
  },
  300_000,
);

ext4Test("streams of 1.5 MiB fill the disk, another program takes the rest, and deleting every fourth frees space", async () => {
  await using small = await SmallNode.create(200, "ext4");
  await small.node.start();
  await small.fill(3);
  const filler = fillDisk(small.disk);
  await small.deleteEvery(4);
  const deletedBytes = small.appendedBytes - small.keptBytes;
  // During a merge a part of the reserve is free, so the other program gets anything from 4 to 28 MiB. The node first makes up for that.
  const leftBytes = deletedBytes - filler.bytes - SLACK_BYTES;
  await small.expectSpaceFor(Math.min(deletedBytes / 2, Math.max(leftBytes, 4 * RECORD_BYTES)));
  await small.verify();
});

test("a killed node with a backlog starts and deletes after another program has taken the last byte", async () => {
  await using small = await SmallNode.create(300);
  await small.node.start();
  for (let record = 0; record < 180; record++) expect((await small.append(`/s${record % 60}`)).status).toBe(200);
  await small.whenReserved();
  await small.node.process.kill();
  const halfWritten = join(small.node.dataDirectory, "objects/~temporary/half-written");
  writeFileSync(halfWritten, "of a merge");
  fillDisk(small.disk);
  await small.node.start();
  expect(existsSync(halfWritten)).toBe(false);
  await small.deleteEvery(2);
  await small.expectSpaceFor(20 * MIB);
  await small.verify();
});

test("a stream with retention takes many times the size of its disk", async () => {
  await using small = await SmallNode.create(64);
  await small.node.start();
  await small.append("/later");
  await small.call("PATCH", "/_streams/later", { retentionBytes: 4 * MIB });
  await small.expectSpaceFor(130 * MIB);
});
