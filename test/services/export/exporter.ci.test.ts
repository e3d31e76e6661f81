/** When files are written, and that each record is in exactly one, on a manual clock. */
import { afterEach, expect, test } from "bun:test";
import { retainedRangeOf } from "../../../src/engine/objects/retained-range.ts";
import type { Digest } from "../../../src/io/storage/object-store.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import { codeOf } from "../../support/code-of.ts";
import { coreSettings } from "../../support/core-settings.ts";
import { hideRecords } from "../../support/hidden-records.ts";
import { ManualClock, settled } from "../../support/manual-clock.ts";
import { memoryBackends, startMemoryCore } from "../../support/memory-core.ts";
import { TransactionWriter } from "../../support/transaction-writer.ts";
import { bodies } from "../ownership/node-group.ts";

const INTERVAL_MS = 300_000;
const STREAM = { contentType: "text/plain", ttlSeconds: null, expiresAtMs: null, isClosed: false, records: [], fork: null };
const { signal } = new AbortController();

class FakeFileStore {
  readonly description = "fake:";
  readonly texts = new Map<string, string>();
  /** With `response`, only the responses to writes are lost. */
  fault: "before" | "after" | "response" | null = null;

  async createStreamed(key: string, chunks: AsyncIterable<Uint8Array>, { sha256 }: Digest) {
    if (this.fault === "before") throw new PicoError("storage_failed", "access denied");
    if (this.texts.has(key)) return "exists" as const;
    const bytes = Buffer.concat(await Array.fromAsync(chunks));
    expect(Bun.CryptoHasher.hash("sha256", bytes, "hex")).toBe(sha256);
    this.texts.set(key, bytes.toString());
    if (this.fault !== null) throw new PicoError("unknown_outcome", "the response was lost");
    return "created" as const;
  }

  async size(key: string) {
    if (this.fault === "before" || this.fault === "after") throw new PicoError("storage_failed", "access denied");
    return this.texts.get(key)?.length ?? null;
  }

  async read(key: string) {
    return (await this.size(key)) === null ? null : Buffer.from(this.texts.get(key) ?? "");
  }

  /** The values in each file of a stream's directory. */
  files(directory = "s"): string[] {
    const valuesOf = (text: string) =>
      text
        .trimEnd()
        .split("\n")
        .map((line) => JSON.parse(line).value)
        .join("");
    return [...this.texts].filter(([key]) => key.startsWith(`${directory}/`)).map(([, text]) => valuesOf(text));
  }
}

let abandon = () => {};
afterEach(() => abandon());

async function setUp({ fileBytes = 1_000_000, wallMs = Date.UTC(2030, 0, 1, 12) } = {}) {
  const clock = new ManualClock(wallMs);
  const store = new FakeFileStore();
  const deps = { ...memoryBackends(clock), fileStore: store, settings: { ...coreSettings(), fileBytes } };
  const recordsOf = (values: string) => [...values].map((value) => ({ key: Buffer.from(value), headers: [], body: Buffer.from(value) }));
  const stage = {
    clock,
    store,
    core: await startMemoryCore(clock, deps),
    async append(values: string, name = "/s") {
      const request = { name, records: recordsOf(values), producer: null, mimeType: null };
      const { topics, streams } = stage.core;
      if (topics.find(name) === null) await settled(streams.append({ ...request, close: false, matchTail: null, streamSeq: null }));
      else await settled(topics.append({ ...request, partitionCount: null, listener: "pico", mayRedirect: false }));
    },
    async wait<T>(promise: Promise<T>, ms = 6000): Promise<T> {
      promise.catch(() => {});
      await clock.advance(ms);
      return settled(promise);
    },
    flush: (name = "/s") => stage.wait(stage.core.files.flush(name, signal)),
    configure: (change: object, name = "/s") => settled(stage.core.files.configure(name, change)),
    status: (name = "/s") => settled(stage.core.files.status(name)),
    async restart() {
      await stage.wait(stage.core.stop(), 100);
      stage.core = await startMemoryCore(clock, deps);
    },
    async crash({ losesWal }: { readonly losesWal: boolean }) {
      stage.core.abandon();
      const page = await settled(deps.store.list("", { after: null, limit: 1000 }));
      const walKeys = page.objects.map(({ key }) => key).filter((key) => key.includes("/wal/"));
      if (losesWal) await settled(deps.store.delete(walKeys));
      const restarted = { ...deps, settings: { ...deps.settings, acceptsMissing: losesWal } };
      stage.core = await startMemoryCore(clock, restarted);
    },
    retainedFrom(name = "/s") {
      const { view } = stage.core.metadata;
      return retainedRangeOf(view, view.streamByName(name)?.streamId ?? 0)?.start;
    },
  };
  abandon = () => stage.core.abandon();
  await settled(stage.core.streams.create({ ...STREAM, name: "/s" }));
  await settled(stage.core.files.enable("/s", "jsonl"));
  return stage;
}

test("a file ends one interval after its first record, also across a restart, and an idle stream is not kept open", async () => {
  const stage = await setUp();
  await stage.append("ab");
  await stage.clock.advance(INTERVAL_MS - 5000);
  await stage.append("c");
  expect([stage.store.files(), (await stage.status())?.lagRecords]).toEqual([[], 3]);
  await stage.restart();
  await stage.clock.advance(7000);
  expect([...stage.store.texts.keys()]).toEqual([expect.stringMatching(/^s\/date=2030-01-01\/[0-9a-f]{8}-\d+-0{20}\.jsonl$/)]);
  expect(stage.store.files()).toEqual(["abc"]);
  expect(await stage.status()).toMatchObject({ fileCount: 1, lagRecords: 0, location: "fake:/s" });
  await stage.clock.advance(90_000);
  expect(stage.core.streams.sessionCount).toBe(0);
});

test("a file ends at midnight", async () => {
  const stage = await setUp({ wallMs: Date.UTC(2030, 0, 2) - 5000 });
  await stage.append("a");
  stage.store.fault = "before";
  await stage.configure({ format: null });
  await stage.clock.advance(10_000);
  await stage.append("b");
  stage.store.fault = null;
  await stage.configure({ format: "jsonl" });
  await stage.clock.advance(2000);
  expect(stage.store.files()).toEqual(["a"]);
  await stage.flush();
  expect([...stage.store.texts.keys()].map((key) => key.split("/")[1])).toEqual(["date=2030-01-01", "date=2030-01-02"]);
});

test("full files are written without waiting for the interval", async () => {
  const stage = await setUp({ fileBytes: 20 });
  await stage.append("abcdefghijklmnopqrstuvwxyz");
  await stage.clock.advance(2000);
  expect(stage.store.files()).toEqual(["abcdefghij", "klmnopqrst"]);
  expect(stage.core.exporter.stats).toMatchObject({ fileCount: 2, lagRecords: 6 });
});

test.each(["before", "after"] as const)(
  "a store that fails %s the write is reported, and the next run finishes the plan",
  async (fault) => {
    const stage = await setUp();
    await stage.append("ab");
    stage.store.fault = fault;
    await expect(stage.flush()).rejects.toThrow("the export of /s is failing: access denied");
    await stage.append("c");
    expect(await stage.status()).toMatchObject({ error: "access denied", lagRecords: 3, fileCount: 0 });
    await stage.restart();
    stage.store.fault = null;
    await stage.flush();
    expect([stage.store.files(), await stage.status()]).toMatchObject([["ab", "c"], { error: null, fileCount: 2 }]);
  },
);

test("trimmed records stay in the store until they are exported, or until the export is off", async () => {
  const stage = await setUp();
  await stage.append("abc");
  await settled(stage.core.streams.trim("/s", 2n));
  await stage.restart();
  expect(stage.retainedFrom()).toBe(0);
  await stage.flush();
  expect([stage.store.files(), stage.retainedFrom()]).toEqual([["abc"], 2]);
  await stage.append("def");
  await settled(stage.core.streams.trim("/s", 5n));
  await stage.configure({ format: null });
  expect([stage.retainedFrom(), await stage.status(), await codeOf(() => stage.flush())]).toEqual([5, null, "conflict"]);
  await stage.configure({ format: "jsonl" });
  await stage.flush();
  expect(stage.store.files()).toEqual(["abc", "f"]);
});

test.each(["before", "after"] as const)("turning the export off and on after a failure %s the write repeats nothing", async (fault) => {
  const stage = await setUp();
  await stage.append("abc");
  stage.store.fault = fault;
  await stage.flush().catch(() => {});
  await stage.configure({ format: null });
  await settled(stage.core.streams.trim("/s", 1n));
  stage.store.fault = null;
  await stage.configure({ format: "jsonl" });
  await stage.flush();
  expect(stage.store.files()).toEqual([fault === "after" ? "abc" : "bc"]);
});

test("a file that a trim has shortened while the export was off is accepted after a lost response", async () => {
  const stage = await setUp();
  await stage.append("abc");
  stage.store.fault = "before";
  await stage.flush().catch(() => {});
  await stage.configure({ format: null });
  await settled(stage.core.streams.trim("/s", 1n));
  stage.store.fault = "response";
  await stage.configure({ format: "jsonl" });
  await stage.flush();
  expect([stage.store.files(), await stage.status()]).toMatchObject([["bc"], { error: null, lagRecords: 0 }]);
});

test("a plan that is recorded late, while an error is being cleared, is not finished without its file", async () => {
  const stage = await setUp();
  const { metadata, engine } = stage.core;
  const streamId = metadata.view.streamByName("/s")?.streamId ?? 0;
  await settled(metadata.propose({ type: "fail_file", streamId, reason: "the outcome is unknown" }).outcome);
  const read = engine.read.bind(engine);
  engine.read = async (entry, request) => {
    engine.read = read;
    const plan = { to: 2, key: "s/late.jsonl", format: "jsonl", sizeBytes: 1 } as const;
    await metadata.propose({ type: "plan_file", streamId, from: 0, plan }).outcome;
    return read(entry, request);
  };
  await stage.append("ab");
  await stage.clock.advance(5000);
  expect([stage.store.files(), await stage.status()]).toMatchObject([["ab"], { error: null, lagRecords: 0 }]);
});

test("a topic that is deleted while its records are being read does not stop the node", async () => {
  const stage = await setUp();
  const { topics, engine } = stage.core;
  await stage.wait(
    topics.create({ name: "/t", contentType: "text/plain", retention: { ms: null, bytes: null }, shape: { partitions: 2 } }),
    10,
  );
  await stage.append("a", "/t");
  const deleted = Promise.withResolvers<void>();
  const read = engine.read.bind(engine);
  engine.read = async (entry, request) => {
    const page = await read(entry, request);
    await deleted.promise;
    return page;
  };
  await stage.configure({ format: "jsonl", intervalMs: 1000 }, "/t");
  await stage.clock.advance(2000);
  await stage.wait(topics.delete("/t"));
  deleted.resolve();
  await stage.append("b");
  await stage.flush();
  expect([stage.store.files("t"), stage.store.files()]).toEqual([["a"], ["b"]]);
});

test("a different file at the planned key is not taken for the planned one", async () => {
  const stage = await setUp();
  await stage.append("a");
  stage.store.fault = "after";
  await stage.flush().catch(() => {});
  const [key] = stage.store.texts.keys();
  stage.store.texts.set(key, "other");
  stage.store.fault = null;
  await expect(stage.flush()).rejects.toThrow("exists with other records");
  stage.store.texts.clear();
  await stage.flush();
  expect(stage.store.files()).toEqual(["a"]);
});

test("a file that another version planned with another size is finished after a lost response", async () => {
  const stage = await setUp();
  const { metadata } = stage.core;
  await stage.append("ab");
  stage.store.fault = "before";
  const plan = { to: 2, key: "s/planned.jsonl", format: "jsonl", sizeBytes: 1 } as const;
  await settled(metadata.propose({ type: "plan_file", streamId: metadata.view.streamByName("/s")?.streamId ?? 0, from: 0, plan }).outcome);
  stage.store.fault = "response";
  await stage.flush();
  expect([stage.store.files(), await stage.status()]).toMatchObject([["ab"], { error: null, lagRecords: 0, fileCount: 1 }]);
});

test("a fork exports what it inherits, even after it and its source have trimmed that", async () => {
  const stage = await setUp();
  const { streams } = stage.core;
  await stage.append("abc");
  await stage.flush();
  await settled(streams.create({ ...STREAM, name: "/fork", fork: { sourceName: "/s", offset: 2, subOffset: 0 } }));
  await stage.configure({ format: "jsonl" }, "/fork");
  await stage.append("x", "/fork");
  for (const name of ["/s", "/fork"]) await settled(streams.trim(name, 3n));
  await stage.restart();
  await stage.flush("/fork");
  expect([stage.store.files("fork"), stage.retainedFrom()]).toEqual([["abx"], 3]);
});

test("new segments and partitions are exported too, and a sealed segment is removed only after its export", async () => {
  const stage = await setUp();
  const { topics, metadata } = stage.core;
  await stage.wait(
    topics.create({ name: "/t", contentType: "text/plain", retention: { ms: 1, bytes: null }, shape: { minSegments: 1, maxSegments: 4 } }),
    10,
  );
  await stage.configure({ format: "jsonl" }, "/t");
  stage.store.fault = "before";
  await stage.append("abcd", "/t");
  await stage.wait(topics.reshape("/t", [0]));
  await stage.append("efghijkl", "/t");
  await stage.clock.advance(INTERVAL_MS);
  const first = () => metadata.view.topics.segment(topics.find("/t")?.topicId ?? 0, 0);
  expect(first()?.startOffset).toBe(4);
  stage.store.fault = null;
  await stage.flush("/t");
  expect([...stage.store.files("t").join("")].sort().join("")).toBe("abcdefghijkl");
  await stage.clock.advance(60_000);
  expect(first()).toBeNull();

  await stage.append("m");
  await stage.wait(topics.configure("/s", { retention: {}, scaling: {}, partitions: 3 }));
  await stage.append("nopqrstu");
  await stage.flush();
  expect([...stage.store.files().join("")].sort().join("")).toBe("mnopqrstu");
  expect(stage.store.files().length).toBeGreaterThan(1);
});

test("gaps are left out of files, and a range without records moves the watermark without a file", async () => {
  using _ = hideRecords();
  const stage = await setUp();
  await stage.append("---");
  await stage.flush();
  expect(await stage.status()).toMatchObject({ fileCount: 0, lagRecords: 0 });
  await stage.append("--a-b--");
  await stage.append("--");
  await stage.append("c-");
  await stage.flush();
  expect(await stage.status()).toMatchObject({ fileCount: 1, lagRecords: 0 });
  const lines = [...stage.store.texts.values()].flatMap((text) => text.trimEnd().split("\n"));
  expect([stage.store.files(), lines.map((line) => JSON.parse(line).seq)]).toEqual([["abc"], [5, 7, 12]]);
});

test("a planned file whose records are all removed before it is written is left out", async () => {
  const stage = await setUp();
  await stage.append("--");
  stage.store.fault = "before";
  await stage.clock.advance(INTERVAL_MS + 2000);
  expect(stage.core.metadata.view.streamByName("/s")?.files?.plan).toMatchObject({ to: 2 });
  using _ = hideRecords();
  await stage.restart();
  stage.store.fault = null;
  await stage.flush();
  expect([stage.store.files(), (await stage.status())?.lagRecords]).toEqual([[], 0]);
});

test("files have no open or aborted record, even where an upload has merged it with committed ones", async () => {
  const stage = await setUp();
  const writer = new TransactionWriter(stage.core.streams, "/s");
  for (const value of "ab") {
    await settled(writer.send("x"));
    await stage.append(value);
  }
  await settled(writer.abort());
  await stage.restart();
  await stage.flush();
  expect(stage.store.files()).toEqual(["ab"]);
});

test("a flush waits for the records behind an open transaction, but not for a later transaction", async () => {
  const stage = await setUp();
  const first = new TransactionWriter(stage.core.streams, "/s", 1n);
  await stage.append("a");
  await settled(first.send("b"));
  await stage.append("c");
  const flushed = stage.core.files.flush("/s", signal).then(() => stage.store.files());
  await stage.clock.advance(2000);
  await settled(new TransactionWriter(stage.core.streams, "/s", 2n).send("x"));
  await settled(first.commit());
  expect(await stage.wait(flushed, 2000)).toEqual(["abc"]);
});

test("many flushes that wait for open transactions leave the node responsive", async () => {
  const stage = await setUp();
  const { streams, files } = stage.core;
  const writers = [..."abcdef"].map((name) => new TransactionWriter(streams, `/${name}`));
  for (const writer of writers) {
    await settled(streams.create({ ...STREAM, name: writer.name }));
    await settled(files.enable(writer.name, "jsonl"));
    await settled(writer.send("x"));
  }
  const head = streams.head.bind(streams);
  let headCount = 0;
  // A busy loop would never yield to the clock, so it is ended here.
  streams.head = (name) => (++headCount > 1000 ? new Promise(() => {}) : head(name));
  const flushed = Promise.all(writers.map(({ name }) => files.flush(name, signal)));
  await stage.clock.advance(3000);
  expect(headCount).toBeLessThan(100);
  for (const writer of writers) await settled(writer.commit());
  await stage.wait(flushed);
  expect(stage.store.texts.size).toBe(writers.length);
});

test("a flush does not report success if the export was off when its command was applied, and is on again", async () => {
  const stage = await setUp();
  await stage.append("a");
  const { metadata } = stage.core;
  const propose = metadata.propose.bind(metadata);
  metadata.propose = (command) => {
    if (command.type !== "flush_files") return propose(command);
    const { scopeId } = command;
    propose({ type: "set_files", scopeId, change: { format: null } });
    const flushed = propose(command);
    const turnedOn = propose({ type: "set_files", scopeId, change: { format: "jsonl" } });
    return { ...flushed, outcome: turnedOn.outcome.then(() => flushed.outcome) };
  };
  await expect(stage.flush()).rejects.toThrow("turned off during the flush");
});

test.each(["a", ""])("new records are exported after the loss of exported ones that follow %p", async (uploaded) => {
  const stage = await setUp();
  if (uploaded !== "") await stage.append(uploaded);
  await stage.restart();
  await stage.append("xyz");
  await stage.flush();
  await stage.crash({ losesWal: true });
  await stage.flush();
  const statusAfterLoss = await stage.status();
  await stage.append("bc");
  await stage.flush();
  expect(stage.store.files()).toEqual([`${uploaded}xyz`, "bc"]);
  expect(statusAfterLoss).toMatchObject({ lagRecords: 0, error: null });

  // The gap is read from the log cache, from a replayed WAL, and from a data object.
  for (const next of [async () => {}, () => stage.crash({ losesWal: false }), () => stage.restart()]) {
    await next();
    expect(await bodies(stage.core, "/s")).toEqual([...uploaded, "b", "c"]);
    expect(await stage.wait(Promise.resolve(stage.core.streams.head("/s")))).toMatchObject({
      nextOffset: uploaded.length + 5,
      mayHaveGaps: true,
    });
  }
});

test.each([
  ["before", ["a", "b"]],
  ["after", ["axy", "b"]],
] as const)("new records are exported after the loss of planned ones, with a fault %s the file's write", async (fault, files) => {
  const stage = await setUp();
  await stage.append("a");
  await stage.restart();
  await stage.append("xy");
  stage.store.fault = fault;
  await expect(stage.flush()).rejects.toThrow("is failing");
  await stage.crash({ losesWal: true });
  stage.store.fault = null;
  await stage.clock.advance(5000);
  await stage.append("b");
  await stage.flush();
  expect(stage.store.files()).toEqual([...files]);
});

test("exported offsets are not assigned again while the export is off", async () => {
  const stage = await setUp();
  await stage.append("xy");
  await stage.flush();
  await stage.configure({ format: null });
  await stage.crash({ losesWal: true });
  await stage.append("a");
  await stage.configure({ format: "jsonl" });
  await stage.flush();
  expect(stage.store.files()).toEqual(["xy", "a"]);
});
