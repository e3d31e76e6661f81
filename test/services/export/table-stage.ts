/** A node on a manual clock whose stream `/s` is a table, in a store that can fail. */
import type { NewRecord } from "../../../src/engine/records/record.ts";
import { MemoryObjectStore } from "../../../src/io/storage/memory-object-store.ts";
import type { Digest } from "../../../src/io/storage/object-store.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import { COMMAND_VERSION } from "../../../src/metadata/commands/features.ts";
import type { FilesChange } from "../../../src/metadata/commands/file-commands.ts";
import type { FileStore } from "../../../src/services/export/file-service.ts";
import { readColumns } from "../../../src/services/export/formats/column-list.ts";
import { loadParquet } from "../../../src/services/export/formats/load-encoder.ts";
import { findTable, type Table } from "../../../src/services/export/table-lookup.ts";
import { coreSettings } from "../../support/core-settings.ts";
import { ManualClock, settled } from "../../support/manual-clock.ts";
import { memoryBackends, startMemoryCore } from "../../support/memory-core.ts";
import { collectedLog } from "../../support/node-logs.ts";
import { readParquetColumns } from "../../support/parquet-columns.ts";
import { FakeRegistry } from "../schemas/fake-registry.ts";

type Body = object | string | Uint8Array;

await loadParquet();
const STREAM = { contentType: "application/octet-stream", ttlSeconds: null, expiresAtMs: null, isClosed: false, records: [], fork: null };
const { signal } = new AbortController();

export class TestFileStore implements FileStore {
  readonly keys = new Set<string>();
  /** Creates of these keys fail, either before or after they take effect. */
  fault: { readonly keys: RegExp; readonly when: "before" | "after" } | null = null;
  failsDeletes = false;
  readonly #store = new MemoryObjectStore(new ManualClock(), "file");
  readonly read = this.#store.read.bind(this.#store);
  readonly list = this.#store.list.bind(this.#store);
  readonly size = this.#store.size.bind(this.#store);

  /** Changing the description moves the files to another root. */
  constructor(public description: string) {}

  create(key: string, bytes: Uint8Array) {
    return this.#write(key, () => this.#store.create(key, bytes));
  }

  createStreamed(key: string, chunks: AsyncIterable<Uint8Array>, digest: Digest) {
    return this.#write(key, () => this.#store.createStreamed(key, chunks, digest));
  }

  replace(key: string, bytes: Uint8Array) {
    return this.#write(key, () => this.#store.replace(key, bytes));
  }

  async delete(keys: readonly string[]) {
    if (this.failsDeletes) throw new PicoError("storage_failed", "access denied");
    for (const key of keys) this.keys.delete(key);
    return this.#store.delete(keys);
  }

  count(pattern: RegExp): number {
    return [...this.keys].filter((key) => pattern.test(key)).length;
  }

  /** Copies the files to the directory that the description names. */
  async save(pattern = /./): Promise<void> {
    for (const key of this.keys.values().filter((each) => pattern.test(each)))
      await Bun.write(`${this.description.slice("file://".length)}/${key}`, (await this.read(key)) ?? "");
  }

  async #write<T>(key: string, write: () => Promise<T>): Promise<T> {
    const when = this.fault?.keys.test(key) ? this.fault.when : null;
    if (when === "before") throw new PicoError("storage_failed", "access denied");
    const result = await write();
    this.keys.add(key);
    if (when === "after" && result !== "exists") throw new PicoError("unknown_outcome", "the response was lost");
    return result;
  }
}

/** The clock starts a few minutes before midnight, and a day is finished ten seconds after it. */
export async function startTableStage({
  root = "fake:",
  snapshotsMax = 100,
  format = "iceberg" as FilesChange["format"],
  log = collectedLog,
  commandVersion = COMMAND_VERSION,
  isMirrored = false,
} = {}) {
  const clock = new ManualClock(Date.UTC(2030, 0, 1, 23, 58));
  const store = new TestFileStore(root);
  const tableUpkeep = { snapshotsMax, openDayMs: 86_400_000, dayQuietMs: 10_000 };
  const registry = new FakeRegistry();
  const settings = { ...coreSettings(), tableUpkeep, isMirrored };
  const deps = { ...memoryBackends(clock), log, schemaRegistry: registry, fileStore: store, settings };
  const stage = {
    clock,
    store,
    registry,
    sql: deps.sql,
    objects: deps.store,
    settings: deps.settings,
    core: await startMemoryCore(clock, deps, commandVersion),
    createStream: (name: string) => settled(stage.core.streams.create({ ...STREAM, name })),
    append: (...bodies: readonly Body[]): Promise<void> => stage.appendTo("/s", ...bodies),
    appendTo(name: string, ...bodies: readonly Body[]): Promise<void> {
      const records = bodies.map((body) => ({
        key: null,
        headers: [{ name: "h", value: Uint8Array.of(0xff) }],
        body: body instanceof Uint8Array ? body : Buffer.from(typeof body === "string" ? body : JSON.stringify(body)),
      }));
      return stage.appendRecords(name, records);
    },
    async appendRecords(name: string, records: readonly NewRecord[]): Promise<void> {
      const request = { name, records, producer: null, mimeType: null };
      const { topics, streams } = stage.core;
      if (topics.find(name) === null) await settled(streams.append({ ...request, close: false, matchTail: null, streamSeq: null }));
      else await settled(topics.append({ ...request, partitionCount: null, listener: "pico", mayRedirect: false }));
    },
    /** Advances the clock until the promise has settled. */
    async wait<T>(promise: Promise<T>): Promise<T> {
      promise.catch(() => {});
      do await clock.advance(100);
      while (Bun.peek.status(promise) === "pending");
      return promise;
    },
    flush: () => stage.wait(stage.core.files.flush("/s", signal)),
    configure: (change: FilesChange) => settled(stage.core.files.configure("/s", change)),
    setColumns: (columns: string, isBackfill?: boolean) => settled(stage.core.files.setColumns("/s", readColumns(columns), isBackfill)),
    setRetentionDays: (days: number | null) =>
      settled(stage.core.topics.setOptions("/s", { options: { tableRetentionDays: days }, retention: {} })),
    status: () => settled(stage.core.files.status("/s")),
    async restart(whileStopped?: () => unknown): Promise<void> {
      await stage.wait(stage.core.stop());
      await whileStopped?.();
      stage.core = await startMemoryCore(clock, deps, commandVersion);
    },
    /** Lets a long time pass while the node is stopped, and then five seconds in which it does what has fallen due. */
    async skip(durationMs: number): Promise<void> {
      await stage.restart(() => clock.stall(durationMs));
      await clock.advance(5000);
    },
    table(): Table {
      const { metadata } = stage.core;
      const table = findTable(
        metadata,
        store,
        metadata.view.topics.byName("/s")?.topicId ?? metadata.view.streamByName("/s")?.streamId ?? 0,
      );
      if (table === null) throw new Error("/s has no table");
      return table;
    },
    /** Returns the values of a column in each file of the current snapshot. */
    async files(fieldId: number, table?: Table): Promise<unknown[][]> {
      const { directory, pointer } = table ?? stage.table();
      const manifests = await directory.readManifests((await directory.readVersion(pointer.version)).snapshots.at(-1));
      const entries = (await Promise.all(manifests.map((manifest) => directory.readEntries(manifest)))).flat();
      const valuesOf = async (url: string) => (await readParquetColumns(await directory.read(url))).get(fieldId) ?? [];
      return Promise.all(entries.filter(({ status }) => status !== "deleted").map(({ file }) => valuesOf(file.url)));
    },
    [Symbol.dispose]: () => stage.core.abandon(),
  };
  await stage.createStream("/s");
  if (format) await stage.configure({ format });
  return stage;
}
