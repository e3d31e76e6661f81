/** Release 0.4.0 holds nothing back, so it leaves a full disk with a WAL that is far larger than the free space. */
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { MIB } from "../../../../src/lib/units.ts";
import { fillDisk } from "../../../support/small-disk.ts";
import { extractRelease } from "../../compatibility/release.ts";
import { program } from "../test-node.ts";
import { diskTest } from "./disk-test.ts";
import { SmallNode } from "./small-node.ts";

const RELEASE = "24d96b59";
const START_MS_MAX = 180_000;

const test = await diskTest("tmpfs");

async function fillWithRelease(small: SmallNode, recordsPerStream?: number): Promise<void> {
  using release = await extractRelease(RELEASE);
  small.node.program = release.program;
  await small.node.start();
  await small.appendUntilRejected(recordsPerStream);
  await small.node.process.kill();
  small.node.program = program;
}

test("a disk that 0.4.0 filled with small streams opens whole, and deleting every fourth frees space", async () => {
  await using small = await SmallNode.create(300);
  await fillWithRelease(small, 3);
  await small.node.spawn().ready(START_MS_MAX);
  await small.verify();
  await small.deleteEvery(4);
  await small.expectSpaceFor(small.appendedBytes / 16);
});

test("a disk that 0.4.0 filled with one stream opens whole with only 4 MiB free", async () => {
  await using small = await SmallNode.create(300);
  const spare = join(small.disk.path, "spare");
  writeFileSync(spare, Buffer.alloc(4 * MIB));
  await fillWithRelease(small);
  fillDisk(small.disk);
  rmSync(spare);
  await small.node.spawn().ready(START_MS_MAX);
  await small.verify();
  await small.delete("/s0");
  await small.expectSpaceFor(small.appendedBytes / 4);
});
