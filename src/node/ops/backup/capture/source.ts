/** Opens a setup for copying. Its nodes may be running: they get no request, and nothing of theirs is locked, created or changed. */
import type { WalStore } from "../../../../engine/wal/wal-store.ts";
import type { DumpedWal } from "../../../../io/sql/postgres/dump.ts";
import { openPostgresStore } from "../../../../io/sql/postgres/open.ts";
import type { DatabaseDump, SqlStore } from "../../../../io/sql/sql-store.ts";
import { ReadOnlySqliteSource } from "../../../../io/sql/sqlite/read-only-source.ts";
import { statPath } from "../../../../io/storage/file/path-info.ts";
import type { ReplacingStore } from "../../../../io/storage/object-store.ts";
import { type CopyDeps, filesRootOf, inMemory, openRemoteWal, openStore, type Setup, unusableLocation } from "../core/setup.ts";

export interface Source {
  readonly setup: Setup;
  readonly database: SourceDatabase;
  readonly objects: ReplacingStore;
  readonly files: ReplacingStore;
  /** Null if the WAL is on a local disk. */
  readonly remoteWal: WalStore | null;
}

export interface SourceDatabase extends Pick<SqlStore, "readLog" | "rowIdAt" | "readHeartbeats" | "nowMs"> {
  /** `wal` reads the segments in the same database as of the dump, until `use` has settled. It is null for SQLite. */
  dump<Result>(use: (dump: DatabaseDump, wal: DumpedWal | null) => Promise<Result>): Promise<Result>;
}

/** `opened` closes the source. Throws `settings` if a part of the setup is in memory, or if its SQLite file is missing. */
export async function openSource(deps: CopyDeps, setup: Setup, opened: AsyncDisposableStack): Promise<Source> {
  if (setup.wal.kind === "memory") throw inMemory("the WAL");
  return {
    setup,
    database: await openDatabase(deps, setup, opened),
    objects: await openStore(deps, setup.storage, { isReadOnly: true }, opened),
    files: await openStore(deps, filesRootOf(setup), { isReadOnly: true, keyRule: "file" }, opened),
    remoteWal: await openRemoteWal(deps, setup, opened),
  };
}

async function openDatabase(deps: CopyDeps, { metadata }: Setup, opened: AsyncDisposableStack): Promise<SourceDatabase> {
  const { clock, random, clusterId } = deps;
  if (metadata.kind === "sqlite-memory") throw inMemory("the metadata");
  if (metadata.kind === "postgres") {
    const { config } = metadata;
    const { dumpPostgres } = await import("../../../../io/sql/postgres/dump.ts");
    const store = opened.adopt(await openPostgresStore({ config, clock, random }), (each) => each.close());
    return {
      dump: (use) => dumpPostgres({ config, clock, clusterId }, use),
      readLog: (after, limit) => store.readLog(after, limit),
      rowIdAt: (index) => store.rowIdAt(index),
      readHeartbeats: () => store.readHeartbeats(),
      nowMs: () => store.nowMs(),
    };
  }
  if ((await statPath(metadata.path))?.kind !== "file") {
    throw unusableLocation(`no node state found: there is no file ${metadata.path}; pass the node's --data-dir or --meta-url`);
  }
  const file = new ReadOnlySqliteSource(metadata.path);
  return {
    dump: (use) => use(file.dump(), null),
    readLog: (after, limit) => file.readLog(after, limit),
    rowIdAt: (index) => file.rowIdAt(index),
    readHeartbeats: () => file.readHeartbeats(),
    nowMs: async () => Math.floor(clock.nowMs()),
  };
}
