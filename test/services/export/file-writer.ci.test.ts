import { expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { MIB } from "../../../src/lib/units.ts";
import { FileWriter, Superseded } from "../../../src/services/export/file-writer.ts";
import { settled } from "../../support/manual-clock.ts";
import { startTableStage } from "./table-stage.ts";

test("a file with typed columns ends at 32 MiB, and the next has the rest", async () => {
  using stage = await startTableStage();
  await stage.setColumns("n:long");
  // These do not compress.
  for (let count = 0; count < 38; count++) await stage.append(randomBytes(MIB));
  await stage.flush();
  expect((await stage.files(2)).map(({ length }) => length)).toEqual([32, 6]);
}, 120_000);

test("a file is given up if its topic has been removed meanwhile", async () => {
  using stage = await startTableStage({ format: null });
  const { metadata, topics, cluster } = stage.core;
  await settled(topics.create({ name: "/gone", contentType: "text/plain", shape: { partitions: 2 } }));
  const [entry] = metadata.view.topics.activeOf(topics.find("/gone"));
  await stage.wait(cluster.delete("/gone"));
  const writer = new FileWriter({ metadata, store: stage.store } as never);
  await expect(writer.write(entry, { format: "jsonl", from: 0, end: 1, firstTimestampMs: 0 })).rejects.toBeInstanceOf(Superseded);
});
