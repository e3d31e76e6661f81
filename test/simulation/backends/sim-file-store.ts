/** Where the nodes export files: one directory that all of them share, which each process reaches through its own `ServiceLink`. */

import { verifiedChunks } from "../../../src/io/storage/chunks.ts";
import type { DeleteOutcome, Digest, ListPage } from "../../../src/io/storage/object-store.ts";
import { concatBytes } from "../../../src/lib/bytes.ts";
import type { FileStore } from "../../../src/services/export/file-service.ts";
import { type FileRow, readParquetRows, readRows } from "../model/file-rows.ts";
import type { SimProcess } from "../world/process.ts";
import type { World } from "../world/world.ts";
import { LateCreates } from "./late-creates.ts";
import type { ServiceLink } from "./service-link.ts";
import { TemporaryFiles } from "./temporary-files.ts";

export class SimFileRoot {
  readonly files = new Map<string, Uint8Array>();
  readonly lateCreates: LateCreates;
  readonly temporaryFiles: TemporaryFiles;
  refusesDeletes = false;
  /** Called after a file of records is created. */
  onCreate: (key: string, rows: readonly FileRow[], writer: SimProcess) => void = () => {};
  /** Called before a file is deleted. */
  onDelete: (key: string) => void = () => {};

  constructor(world: World) {
    this.lateCreates = new LateCreates(world);
    this.temporaryFiles = new TemporaryFiles(world);
  }
}

export class SimFileStore implements FileStore {
  readonly description = "sim://files";

  constructor(
    private readonly root: SimFileRoot,
    private readonly link: ServiceLink,
  ) {}

  async createStreamed(key: string, chunks: AsyncIterable<Uint8Array>, digest: Digest): Promise<"created" | "exists"> {
    const bytes = concatBytes(await Array.fromAsync(verifiedChunks(chunks, digest)));
    const rows = key.endsWith(".parquet") ? await readParquetRows(bytes) : readRows(bytes);
    return this.create(key, bytes, () => this.root.onCreate(key, rows, this.link.process));
  }

  create(key: string, bytes: Uint8Array, onCreate = () => {}): Promise<"created" | "exists"> {
    const { root, link } = this;
    const create = (isLate: boolean): "created" | "exists" => {
      if (root.files.has(key)) return "exists";
      root.files.set(key, bytes);
      root.lateCreates.noteCreate(key, isLate);
      onCreate();
      return "created";
    };
    return root.temporaryFiles.during(link.process, key, bytes, () => link.call(`create ${key}`, "write", create));
  }

  replace(key: string, bytes: Uint8Array): Promise<void> {
    return this.link.call(`replace ${key}`, "write", () => void this.root.files.set(key, bytes));
  }

  read(key: string, range?: { readonly start: number; readonly end: number }): Promise<Uint8Array | null> {
    return this.link.call(`read ${key}`, "read", () => this.root.files.get(key)?.slice(range?.start, range?.end) ?? null);
  }

  size(key: string): Promise<number | null> {
    return this.link.call(`size ${key}`, "read", () => this.root.files.get(key)?.length ?? null);
  }

  list(prefix: string, { after, limit }: { readonly after: string | null; readonly limit: number }): Promise<ListPage> {
    return this.link.call(`list ${prefix}`, "read", () => {
      const keys = [...this.root.files.keys()].filter((key) => key.startsWith(prefix) && key > (after ?? "")).sort();
      const objects = keys.slice(0, limit).map((key) => ({ key, sizeBytes: this.root.files.get(key)?.length ?? 0, modifiedMs: 0 }));
      return { objects, next: keys.length > limit ? (objects.at(-1)?.key ?? null) : null };
    });
  }

  delete(keys: readonly string[]): Promise<readonly DeleteOutcome[]> {
    return this.link.call(`delete ${keys[0]}`, "write", () =>
      keys.map((key): DeleteOutcome => {
        if (this.root.refusesDeletes) return { key, deleted: false, code: "AccessDenied", message: "the policy allows no deletes" };
        this.root.onDelete(key);
        this.root.lateCreates.noteDelete(key);
        this.root.files.delete(key);
        return { key, deleted: true };
      }),
    );
  }

  removeAbandoned(): Promise<boolean> {
    return this.root.temporaryFiles.removeThrough(this.link);
  }
}
