/**
 * Copies the metadata and the WALs of all nodes into memory, as a power failure would have left them.
 *
 * With the WAL in the same database, one transaction reads both, so the copy is exactly one moment. Any other WALs are listed together
 * while the command log is unchanged. They then agree with the metadata, and with each other up to the duration of one request.
 */
import { inspectWal } from "../../../engine/recovery/wal-takeover.ts";
import type { WalStore } from "../../../engine/wal/wal-store.ts";
import type { DatabaseDump, LogRow, SqlStore } from "../../../io/sql/sql-store.ts";
import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import { PicoError, unavailable } from "../../../lib/errors.ts";
import { formatRegistration } from "../../../lib/identity/registration.ts";
import type { RegistrationEntry } from "../../../metadata/state/entries.ts";
import type { View } from "../../../metadata/state/view.ts";
import { hasWalLocation } from "../../backends/consistency-check.ts";
import type { CopiedSegment } from "./cluster-format.ts";
import { type ClusterCopyOptions, CONCURRENT_COPIES, type LoadedDump, loadDump, loadWal, readLogAbove } from "./cluster-stores.ts";

const LISTINGS_MAX = 200;

export interface Moment {
  readonly database: DatabaseDump;
  readonly view: View;
  readonly segments: readonly CopiedSegment[];
}

/** A recovery replays from the position of the fence, even if more has been uploaded since. */
function positionOf({ fencedNumber, committedNumber }: RegistrationEntry): number {
  return fencedNumber ?? committedNumber;
}

/** `live` is the cluster's database. Without `withSegments`, it only checks that the WALs are where the flags say. */
export async function copyMoment(
  options: ClusterCopyOptions,
  live: SqlStore,
  wal: WalStore | null,
  withSegments: boolean,
): Promise<Moment> {
  const { database: config, clock, random, locations } = options;
  const { dumpPostgres } = await import("../../../io/sql/postgres/dump.ts");
  await using opened = new AsyncDisposableStack();
  let segments: CopiedSegment[] = [];
  const { dump, copy, isWalInside } = await dumpPostgres({ config, clock, clusterId: locations.clusterId }, async (dump, inside) => {
    const copy = opened.use(await loadDump(options, dump));
    const running = [...copy.metadata.view.unendedRegistrations()];
    const isWalInside = running.every((entry) => inside.identity !== null && entry.wal.description.endsWith(inside.identity));
    for (const entry of isWalInside && withSegments ? running : []) {
      for (const [number, bytes] of await inside.read(entry.name, positionOf(entry))) segments.push({ name: entry.name, number, bytes });
    }
    return { dump, copy, isWalInside };
  });
  const { view } = copy.metadata;
  const logRows = [...dump.logRows];
  if (!isWalInside) {
    assertWalLocations(view, wal);
    if (withSegments) segments = await copyOutsideWals(live, wal, copy, logRows);
  }
  const store = await loadWal(clock, segments);
  for (const entry of view.unendedRegistrations()) {
    await inspectWal({ store, clock, random, registration: entry.name, position: positionOf(entry) });
  }
  return { database: { ...dump, logRows }, view, segments };
}

function assertWalLocations(view: View, wal: WalStore | null): asserts wal is WalStore {
  for (const entry of view.unendedRegistrations()) {
    if (wal !== null && hasWalLocation(entry, wal)) continue;
    const remedy =
      entry.wal.kind === "local"
        ? "a backup of a cluster cannot read a node's own disk, so stop that node with SIGTERM first, or use --wal meta"
        : "pass the --wal, --storage and --cluster-id of the nodes, which must all have the same";
    throw new PicoError("settings", `node ${entry.name.nodeId} has its WAL in ${entry.wal.description}; ${remedy}`, { isStartup: true });
  }
}

/** Brings `copy` and `logRows` forward to the moment of the listing. Each attempt reads only the segments that are new. */
async function copyOutsideWals(live: SqlStore, wal: WalStore, { sql, metadata }: LoadedDump, logRows: LogRow[]): Promise<CopiedSegment[]> {
  const { view } = metadata;
  let known = new Map<string, CopiedSegment[]>();
  for (let attempt = 0; attempt < LISTINGS_MAX; attempt++) {
    const rows = await readLogAbove(live, view.appliedIndex);
    if (rows === null) break;
    logRows.push(...rows);
    await sql.importPart({ snapshotRows: [], snapshotHead: null, logRows: rows });
    await metadata.catchUp();
    assertWalLocations(view, wal);
    const list = async (entry: RegistrationEntry) => {
      const segments = (known.get(formatRegistration(entry.name)) ?? []).filter(({ number }) => number > positionOf(entry));
      // Segments are written concurrently, so a gap may have been filled since.
      const kept = segments.filter(({ number }, at) => number === positionOf(entry) + 1 + at);
      return { name: entry.name, segments: kept, numbers: await wal.list(entry.name, positionOf(entry) + kept.length) };
    };
    const listed = await Promise.all(Array.from(view.unendedRegistrations(), list));
    // The first listing is long, and may take several requests.
    let isComplete = attempt > 0 && (await live.readLog(view.appliedIndex, 1)).head === view.appliedIndex;
    for (const { name, segments, numbers } of listed) {
      const read = async (number: number) => ({ name, number, bytes: await wal.read(name, number) });
      for (const { bytes, ...segment } of await mapConcurrently(numbers, CONCURRENT_COPIES, read)) {
        if (bytes === null) isComplete = false;
        else segments.push({ ...segment, bytes });
      }
    }
    if (isComplete) return listed.flatMap(({ segments }) => segments);
    known = new Map(listed.map(({ name, segments }) => [formatRegistration(name), segments]));
  }
  throw unavailable("the metadata changed during every attempt to copy the WALs; retry under lower load, or use --wal meta");
}
