/**
 * Drops tables, on any node.
 *
 * ```
 *  one command turns the export off, forgets the table and posts a notice ─▶ delete its files ─▶ delete those of late writes
 * ```
 *
 * The request deletes the files. The lease holder does so again for a while, because that node may crash, a backup may need the files, and
 * an export or a commit that was under way may add one. A later table has another directory, so it can start at once.
 */
import { BackgroundLoop } from "../../lib/async/background-loop.ts";
import { type Clock, settlesWithin } from "../../lib/clock.ts";
import { isPicoError, PicoError, unavailable } from "../../lib/errors.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import { awaitOutcome } from "../../metadata/log/await-outcome.ts";
import { isGcHeld } from "../../metadata/log/gc-hold.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import { onOwnershipEvent } from "../../metadata/log/ownership-events.ts";
import { requireCurrentView } from "../../metadata/log/refresh-view.ts";
import {
  directoryOfNotice,
  dropNotices,
  isDropNotice,
  isInDroppedTable,
  mayHaveFiles,
  NO_FILES_OPTION,
} from "../../metadata/state/dropped-tables.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import type { DropResult, StoredTable, StoredTables } from "../../wire/tables.ts";
import { isProtectedName, protectedError, settingsOfName } from "../streams/protection.ts";
import type { StreamIdAllocator } from "../streams/service/id-allocator.ts";
import { awaitMirror, type MirrorDeps } from "./await-mirror.ts";
import type { FileStore, TableDropService } from "./file-service.ts";
import { deleteTableFiles, findTableIds } from "./iceberg/stored-tables.ts";
import { TableDirectory } from "./iceberg/table-directory.ts";
import { tableDirectory } from "./iceberg/table-paths.ts";
import { missingClaim } from "./root-guard.ts";
import { findTable, type Table, tableScopeIds } from "./table-lookup.ts";

const LOOP_INTERVAL_MS = 30_000;
/** Well below the time after which an idle connection is closed. */
const DELETE_WAIT_MS = 20_000;
/** A commit or a merge that began before the drop has ended by then, with all its retries. */
export const LATE_FILES_MS: number = 15 * 60_000;

export interface TableDropsDeps extends MirrorDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly metadata: Metadata & { readonly clusterIdentity: string };
  readonly store: FileStore;
  readonly ids: Pick<StreamIdAllocator, "take" | "whenStocked">;
  /** @default false */
  readonly isOpenedBackup?: boolean | undefined;
  readonly stopping: AbortSignal;
  readonly onFatal: (error: unknown) => void;
}

interface FoundTable extends Pick<StoredTable, "id" | "state"> {
  readonly directory: TableDirectory;
  /** Undefined unless the view has the table. */
  readonly inView: Table | undefined;
}

export class TableDrops implements TableDropService {
  /** It must run while the node is serving. */
  readonly loop: BackgroundLoop;
  /** Saves searching the names of the streams in every round. */
  #mayHaveWork = true;

  constructor(private readonly deps: TableDropsDeps) {
    const { clock, log: logger, metadata, onFatal } = deps;
    this.loop = new BackgroundLoop({
      name: "table_drops",
      task: "deleting the files of dropped tables",
      intervalMs: LOOP_INTERVAL_MS,
      clock,
      logger,
      round: () => this.#round(),
      onFatal,
    });
    onOwnershipEvent(metadata, (event) => {
      if (event.type === "stream_created" && isDropNotice(event.entry.name)) this.#mayHaveWork = true;
    });
  }

  async list(name: string): Promise<StoredTables> {
    const tables: StoredTable[] = [];
    for (const { id, state, directory } of await this.#find(name)) {
      tables.push({ id, state, location: directory.location, rowCount: state === "dropped" ? null : await countRows(directory) });
    }
    return { tables, isNameInUse: settingsOfName(this.deps.metadata.view, name) !== null };
  }

  async drop(name: string, id: number): Promise<DropResult> {
    const { clock, metadata, store } = this.deps;
    store.assertWritable?.();
    const table = (await this.#find(name)).find((each) => each.id === id);
    const { key, location } = table?.directory ?? this.#directoryOf(name, id);
    if (!isInDroppedTable(metadata.view, key)) {
      if (table === undefined) throw new PicoError("not_found", `${name} has no table with the id ${id}`, { what: "table" });
      await this.#propose(name, table);
    }
    const deleting = this.#deleteFiles(key).catch((error: unknown) => {
      if (!isPicoError(error)) throw error;
      return error;
    });
    deleting.catch(this.deps.onFatal);
    const result = (await settlesWithin(clock, deleting, DELETE_WAIT_MS)) ? await deleting : null;
    if (typeof result === "number") return { location, files: "deleted", otherFileCount: result };
    if (result !== null)
      throw unavailable(`the table is dropped, but ${location} still has files: ${result.message}; the server keeps trying`);
    return { location, files: isGcHeld(metadata) ? "held" : "deleting", otherFileCount: 0 };
  }

  async #find(name: string): Promise<FoundTable[]> {
    const { metadata, store, isOpenedBackup } = this.deps;
    if (isOpenedBackup === true) return [];
    const listedIds = await findTableIds(store, name, metadata.clusterIdentity);
    // After the listing, or a table that was started meanwhile would be taken for a former one.
    await requireCurrentView(metadata);
    const { view } = metadata;
    const known = new Map<number, Table>();
    for (const scopeId of tableScopeIds(view)) {
      const table = findTable(metadata, store, scopeId);
      if (table?.name === name) known.set(table.pointer.tableId, table);
    }
    // A table's id is the index of a command. After a restore, a higher one is that of a table which this cluster has never had.
    const ids = [...listedIds.union(known)].filter((id) => id <= view.appliedIndex).sort((left, right) => left - right);
    return ids.map((id): FoundTable => {
      const directory = this.#directoryOf(name, id);
      const inView = known.get(id);
      if (isInDroppedTable(view, directory.key)) return { id, state: "dropped", directory, inView };
      return { id, state: inView?.isDeleted === false ? "current" : "former", directory, inView };
    });
  }

  #directoryOf(name: string, id: number): TableDirectory {
    const { metadata, store } = this.deps;
    return new TableDirectory(store, tableDirectory(name, metadata.clusterIdentity, id));
  }

  async #propose(name: string, { id, directory, inView }: FoundTable): Promise<void> {
    const { clock, metadata, ids } = this.deps;
    if (isProtectedName(metadata.view, name)) throw protectedError(name, "lose a table");
    if (inView?.isDeleted) throw unavailable(`the last records of the deleted ${name} are still being written to its table; try again`);
    await ids.whenStocked(clock);
    const fields = { scopeId: inView?.scopeId ?? null, tableId: id, directory: directory.key, noticeId: ids.take() };
    const outcome = await awaitOutcome(clock, metadata.propose({ type: "drop_table", ...fields }), name);
    if (outcome.applied) return;
    if (outcome.code === "protected") throw protectedError(name, "lose a table");
    if (outcome.code !== "erasing") throw unavailable(`${name} changed while its table was being dropped; try again`);
    throw new PicoError("conflict", `the table of ${name} cannot be dropped during an erasure; wait for that with pico erase`);
  }

  /** A backup that began before the drop still copies the files. */
  async #deleteFiles(directory: string): Promise<number | null> {
    const { metadata, store, stopping } = this.deps;
    await awaitMirror(this.deps);
    return deleteTableFiles(store, directory, () => !isGcHeld(metadata) && !stopping.aborted);
  }

  async #round(): Promise<void> {
    const { metadata, store } = this.deps;
    if (!this.#mayHaveWork || !metadata.isLeaseHeld) return;
    const notices = dropNotices(metadata.view).filter(mayHaveFiles);
    this.#mayHaveWork = notices.length > 0;
    // A copy of the cluster leaves the files of its original alone.
    if (store.assertWritable !== undefined && missingClaim(metadata.view, store.description) !== null) return;
    const failures: unknown[] = [];
    for (const notice of notices) {
      await this.#finish(notice).catch((error: unknown) => {
        if (!isPicoError(error)) throw error;
        failures.push(error);
      });
    }
    if (failures.length > 0) throw failures[0];
  }

  async #finish(notice: StreamEntry): Promise<void> {
    const { metadata, stopping } = this.deps;
    if (stopping.aborted) return;
    const isLastPass = notice.createdAtMs < metadata.databaseTimeAgoMs(LATE_FILES_MS);
    if ((await this.#deleteFiles(directoryOfNotice(notice))) === null || !isLastPass) return;
    await metadata.propose({ type: "set_options", scopeId: notice.streamId, options: NO_FILES_OPTION, retention: {} }).outcome;
  }
}

async function countRows(directory: TableDirectory): Promise<number | null> {
  try {
    const { snapshots } = await directory.readVersion(await directory.readHint());
    return Number(snapshots.at(-1)?.summary["total-records"] ?? 0);
  } catch (error) {
    if (!isPicoError(error)) throw error;
    return null;
  }
}
