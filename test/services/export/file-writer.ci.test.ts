import { expect, spyOn, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { MIB } from "../../../src/lib/units.ts";
import { FileWriter, Superseded } from "../../../src/services/export/file-writer.ts";
import { FileMemory, LARGE_INPUT_BYTES } from "../../../src/services/export/formats/file-memory.ts";
import { advanceUntil, settled } from "../../support/manual-clock.ts";
import { startTableStage } from "./table-stage.ts";

test("a file with typed columns ends at 32 MiB, and the next has the rest", async () => {
  using stage = await startTableStage();
  await stage.setColumns("n:long");
  // These do not compress.
  for (let count = 0; count < 38; count++) await stage.append(randomBytes(MIB));
  await stage.flush();
  expect((await stage.files(2)).map(({ length }) => length)).toEqual([32, 6]);
}, 120_000);

test("streams with large records are encoded one at a time, and a small one does not wait for them", async () => {
  using stage = await startTableStage({ format: null });
  const { signal } = new AbortController();
  const bodies = { "/first": new Uint8Array(LARGE_INPUT_BYTES), "/second": new Uint8Array(LARGE_INPUT_BYTES), "/small": "x" };
  const gate = Promise.withResolvers<void>();
  const create = stage.store.createStreamed.bind(stage.store);
  const creates = spyOn(stage.store, "createStreamed").mockImplementation((...call) => gate.promise.then(() => create(...call)));
  const flushes: Promise<unknown>[] = [];
  for (const [name, body] of Object.entries(bodies)) {
    await stage.createStream(name);
    await settled(stage.core.files.enable(name, "iceberg"));
    await stage.appendTo(name, body);
    flushes.push(stage.core.files.flush(name, signal));
    await stage.clock.advance(2000);
  }
  const createdNames = () => creates.mock.calls.map(([key]) => key.split("/")[1]);
  await advanceUntil(stage.clock, () => createdNames().includes("small"));
  expect(createdNames()).toEqual(["first", "small"]);
  gate.resolve();
  await stage.wait(Promise.all(flushes));
  expect(createdNames()).toEqual(["first", "small", "second"]);
});

test("a file is given up if its topic has been removed meanwhile", async () => {
  using stage = await startTableStage({ format: null });
  const { metadata, topics, cluster } = stage.core;
  await settled(topics.create({ name: "/gone", contentType: "text/plain", shape: { partitions: 2 } }));
  const [entry] = metadata.view.topics.activeOf(topics.find("/gone"));
  await stage.wait(cluster.delete("/gone"));
  const writer = new FileWriter({ metadata, store: stage.store, fileMemory: new FileMemory() } as never);
  await expect(writer.write(entry, { format: "jsonl", from: 0, end: 1, firstTimestampMs: 0 })).rejects.toBeInstanceOf(Superseded);
});
