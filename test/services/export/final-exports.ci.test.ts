/** A stream that is deleted or expires ends at once for its users, and its last records still reach its files or its table. */
import { describe, expect, spyOn, test } from "bun:test";
import { retainedRangeOf } from "../../../src/engine/objects/retained-range.ts";
import { decodeRow, encodeRowValue, streamKey } from "../../../src/metadata/state/state-format.ts";
import { EXPIRED_KEPT_MS, FAILING_MS_MAX } from "../../../src/services/export/final-exports.ts";
import { codeOf } from "../../support/code-of.ts";
import { settled } from "../../support/manual-clock.ts";
import { readParquetColumns } from "../../support/parquet-columns.ts";
import { silentLog } from "../../support/silent-log.ts";
import { checkInvariants } from "../../support/state-invariants.ts";
import { TransactionWriter } from "../../support/transaction-writer.ts";
import { startTableStage } from "./table-stage.ts";

const STREAM = { name: "/s", contentType: "text/plain", ttlSeconds: null, expiresAtMs: null, isClosed: false, records: [], fork: null };
const FIRST_TYPED_COLUMN = 101;
const OUTAGE = { keys: /./, when: "before" } as const;

type Kind = "stream" | "topic" | "TTL" | "fixed expiry";

/** `/s` has three records that are in no file. If it expires, it does so after five seconds. */
async function setUp(format: "parquet" | "iceberg", kind: Kind = "stream") {
  const warnings: object[] = [];
  const log = { ...silentLog, warn: (message: string, fields: object) => warnings.push({ message, ...fields }), child: () => log };
  const stage = await startTableStage({ format: null, log });
  const { clock, store } = stage;
  await settled(stage.core.streams.delete("/s"));
  const lifetime = { ttlSeconds: kind === "TTL" ? 5n : null, expiresAtMs: kind === "fixed expiry" ? clock.nowMs() + 5000 : null };
  const createTopic = () => settled(stage.core.topics.create({ name: "/s", contentType: "text/plain", shape: { partitions: 3 } }));
  if (kind === "topic") await createTopic();
  else await settled(stage.core.streams.create({ ...STREAM, ...lifetime }));
  await stage.configure({ format });
  await stage.setColumns("v:string");
  for (const v of "abc") await stage.append({ v });
  const directory = format === "iceberg" ? stage.table().directory : null;

  const readFiles = async (): Promise<Uint8Array[]> => {
    if (directory === null) return Promise.all([...store.keys].filter((key) => key.startsWith("s/")).map((key) => store.read(key)));
    const version = await directory.readVersion(store.count(/\.metadata\.json$/));
    const manifests = await directory.readManifests(version.snapshots.at(-1));
    const entries = (await Promise.all(manifests.map((manifest) => directory.readEntries(manifest)))).flat();
    return Promise.all(entries.map(({ file }) => directory.read(file.url)));
  };
  const pendingIds = () => [...stage.core.metadata.view.streamIdsInFinalExport()];
  return Object.assign(stage, {
    warnings,
    createTopic,
    pendingIds,
    streamId: stage.core.metadata.view.streamByName("/s")?.streamId,
    delete: () => stage.wait(stage.core.cluster.delete("/s")),
    headCode: (name = "/s") => settled(codeOf(() => stage.core.streams.head(name))),
    async exported(): Promise<string> {
      const files = await Promise.all((await readFiles()).map((bytes) => readParquetColumns(bytes)));
      return files
        .flatMap((columns) => columns.get(FIRST_TYPED_COLUMN))
        .sort()
        .join("");
    },
    async finish(): Promise<void> {
      checkInvariants(stage.core.metadata.view);
      for (let seconds = 0; seconds < 90 && pendingIds().length > 0; seconds++) await clock.advance(1000);
      expect(pendingIds()).toEqual([]);
      checkInvariants(stage.core.metadata.view);
    },
  });
}

describe.each(["parquet", "iceberg"] as const)("with %s", (format) => {
  test.each(["stream", "topic"] as const)("the delete of a %s returns once its records are exported", async (kind) => {
    using stage = await setUp(format, kind);
    await stage.delete();
    expect(await stage.exported()).toBe("abc");
    const { view } = stage.core.metadata;
    expect([view.streamCount, view.topics.size, stage.warnings]).toEqual([0, 0, []]);
  });

  describe.each(["TTL", "fixed expiry"] as const)("a stream with a %s", (kind) => {
    test.each(["owned", "released", "past its deadline at a start"])("is exported after it expires, if it is %s", async (state) => {
      using stage = await setUp(format, kind);
      if (state === "released") {
        // The exporter would acquire the stream again.
        await stage.wait(stage.core.exporter.loop.stop());
        await stage.wait(stage.core.streams.release([stage.streamId]));
        expect(stage.core.metadata.view.streamById(stage.streamId).owner).toBeNull();
        await stage.clock.advance(20_000);
        expect(stage.core.metadata.view.streamByName("/s")).toBeNull();
      }
      if (state !== "owned") await stage.restart(() => stage.clock.advance(10_000));
      await stage.clock.advance(6000);
      expect(await stage.headCode()).toBe("not_found");
      await stage.finish();
      expect(await stage.exported()).toBe("abc");
    });
  });

  test.each(["stream", "topic"] as const)(
    "the name of a %s is free at once, and its export outlasts an outage and a restart",
    async (kind) => {
      using stage = await setUp(format, kind);
      stage.store.fault = OUTAGE;
      await stage.delete();
      expect(await settled(stage.core.files.listTables())).toEqual([]);
      expect((await (kind === "topic" ? stage.createTopic() : stage.createStream("/s"))).isNew).toBe(true);
      await stage.append({ v: "new" });
      await stage.restart();
      stage.store.fault = null;
      await stage.finish();
      expect(await stage.exported()).toBe("abc");
      expect(stage.core.metadata.view.streamCount).toBe(kind === "topic" ? 3 : 1);
    },
  );

  test("a delete gives up on a failing export, frees the records and logs their number", async () => {
    using stage = await setUp(format);
    stage.store.fault = OUTAGE;
    await stage.delete();
    await stage.finish();
    expect(retainedRangeOf(stage.core.metadata.view, stage.streamId)).toBeNull();
    expect(stage.warnings.at(-1)).toMatchObject({ stream: "/s", cause: "deleted", records: 3, error: "access denied" });
  });
});

test("a delete gives up on failing commits to a table, and logs the number of their records", async () => {
  using stage = await setUp("iceberg");
  stage.store.fault = { keys: /metadata/, when: "before" };
  await stage.delete();
  await stage.finish();
  expect(stage.warnings.at(-1)).toMatchObject({ stream: "/s", records: 0, uncommittedRecords: 3 });
});

test.each(["a week has passed", "the disk is nearly full"])("an expired stream waits for a failing export until %s", async (limit) => {
  using stage = await setUp("parquet", "TTL");
  const { metadata, engine } = stage.core;
  stage.store.fault = OUTAGE;
  await stage.clock.advance(FAILING_MS_MAX + 15_000);
  expect([await stage.headCode(), stage.pendingIds()]).toEqual(["not_found", [stage.streamId]]);
  const row = { kind: "stream", entry: metadata.view.streamById(stage.streamId) } as const;
  expect(decodeRow(streamKey(stage.streamId), encodeRowValue(row))).toEqual(row);
  if (limit === "a week has passed") spyOn(metadata, "databaseNowMs").mockReturnValue(metadata.databaseNowMs() + EXPIRED_KEPT_MS);
  else spyOn(engine.space, "isLow").mockReturnValue(true);
  await stage.finish();
  expect(stage.warnings).toContainEqual(expect.objectContaining({ stream: "/s", cause: "expired", records: 3 }));
});

test("an append that is not durable yet when its stream is deleted is exported too", async () => {
  using stage = await setUp("parquet");
  const written = Promise.withResolvers<void>();
  const create = stage.objects.create.bind(stage.objects);
  spyOn(stage.objects, "create").mockImplementation((...request) => written.promise.then(() => create(...request)));
  const records = [{ key: null, headers: [], body: Buffer.from('{"v":"d"}') }];
  const request = { name: "/s", records, producer: null, mimeType: null, close: false, matchTail: null, streamSeq: null };
  const appended = stage.core.streams.append(request);
  await stage.delete();
  expect(await stage.exported()).not.toContain("d");
  written.resolve();
  await stage.wait(appended);
  await stage.finish();
  expect(await stage.exported()).toBe("abcd");
  expect(stage.warnings).toEqual([]);
});

test("an open transaction does not hold up the final export, and what it hides is logged", async () => {
  using stage = await setUp("parquet");
  await settled(new TransactionWriter(stage.core.streams, "/s").send("x"));
  await stage.delete();
  await stage.finish();
  expect(await stage.exported()).toBe("abc");
  expect(stage.warnings).toMatchObject([{ message: expect.stringContaining("open transaction"), records: 1 }]);
});

test.each(["parquet", "iceberg"] as const)("the final export as %s has what was committed after an open transaction", async (format) => {
  using stage = await setUp(format);
  const [open, other] = [1n, 2n].map((producerId) => new TransactionWriter(stage.core.streams, "/s", producerId));
  await settled(open.send('{"v":"x"}'));
  await stage.append({ v: "d" });
  await settled(other.send('{"v":"y"}'));
  await settled(other.abort());
  await settled(other.send('{"v":"e"}'));
  await settled(other.commit());
  await settled(open.send('{"v":"z"}'));
  stage.store.fault = OUTAGE;
  await stage.delete();
  await stage.restart();
  stage.store.fault = null;
  await stage.finish();
  expect(await stage.exported()).toBe("abcde");
  expect(stage.warnings.at(-1)).toMatchObject({ message: expect.stringContaining("open transaction"), records: 2 });
});

test.each(["stream", "topic"] as const)("the delete of a %s during a backfill is logged once", async (kind) => {
  using stage = await setUp("iceberg", kind);
  await stage.flush();
  stage.store.fault = { keys: /parquet$/, when: "before" };
  await stage.setColumns("v:json", true);
  await stage.delete();
  await stage.finish();
  expect(JSON.stringify(stage.warnings).match(/unfinished backfill/g)).toHaveLength(1);
});

test("a fork's final export keeps the records of its deleted source, but not the source's name", async () => {
  using stage = await setUp("parquet");
  const { streams, files } = stage.core;
  await stage.configure({ format: null });
  await settled(streams.create({ ...STREAM, name: "/fork", fork: { sourceName: "/s", offset: null, subOffset: 0 } }));
  await settled(files.configure("/fork", { format: "jsonl" }));
  await stage.delete();
  expect(await stage.headCode()).toBe("gone");
  stage.store.fault = OUTAGE;
  await stage.wait(streams.delete("/fork"));
  expect([await stage.headCode(), await stage.headCode("/fork")]).toEqual(["not_found", "not_found"]);
  await stage.restart();
  stage.store.fault = null;
  await stage.finish();
  const [key] = stage.store.keys;
  expect(
    Buffer.from(await stage.store.read(key))
      .toString()
      .trimEnd()
      .split("\n"),
  ).toHaveLength(3);
  expect(stage.core.metadata.view.streamCount).toBe(0);
});
