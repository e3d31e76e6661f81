/**
 * Copies the metadata and the WALs of all nodes into memory, as a power failure would have left them.
 *
 * With the WAL in the same database, one transaction reads both, so the copy is exactly one moment. WALs in a bucket or in another
 * database are listed together while the command log is unchanged. They then agree with the metadata, and with each other up to the
 * duration of one request. `local-wal.ts` reads a WAL on the node's disk.
 */

import { formatRegistration } from "../../../../domain/identity/registration.ts";
import { readSmallSegments } from "../../../../engine/wal/small-segments.ts";
import type { WalStore } from "../../../../engine/wal/wal-store.ts";
import type { DumpedWal } from "../../../../io/sql/postgres/dump.ts";
import { assert } from "../../../../lib/assert.ts";
import { mapConcurrently } from "../../../../lib/async/map-concurrently.ts";
import { unavailable } from "../../../../lib/errors.ts";
import type { RegistrationEntry } from "../../../../metadata/state/entries.ts";
import type { View } from "../../../../metadata/state/view.ts";
import { hasWalLocation } from "../../../consistency/consistency-check.ts";
import type { CopiedSegment } from "../core/archive-format.ts";
import { CONCURRENT_COPIES } from "../core/item-copy.ts";
import type { CopyDeps } from "../core/setup.ts";
import { LoadedDump, positionOf } from "./dump.ts";
import { assertOneLocalNode, LocalWalCopy, walElsewhere } from "./local-wal.ts";
import { type CopiedWals, cutAtLostSegments, type Evidence, findRollback, type LostRecords, readEvidence } from "./lost-records.ts";
import type { Source, SourceDatabase } from "./source.ts";

const LISTINGS_MAX = 200;

export interface Moment {
  /** By the database's clock. */
  readonly atMs: number;
  readonly copy: LoadedDump;
  readonly segments: readonly CopiedSegment[];
  readonly lostRecords: readonly LostRecords[];
}

/** Without `withSegments`, it only checks that the WALs are where the flags say. `opened` closes the copy. */
export async function copyMoment(deps: CopyDeps, source: Source, withSegments: boolean, opened: AsyncDisposableStack): Promise<Moment> {
  deps.onProgress({ step: "metadata" });
  const evidence = withSegments ? await readEvidence(source) : null;
  const { copy, insideSegments } = await source.database.dump(async (dump, wal) => {
    const copy = opened.use(await LoadedDump.open(deps, dump));
    return { copy, insideSegments: await copyInsideWals(copy.metadata.view, wal, withSegments) };
  });
  const wals = insideSegments === null ? await copyOutsideWals(deps, source, copy, evidence) : { segments: insideSegments, losses: [] };
  const atMs = await source.database.nowMs();
  if (evidence === null) return { atMs, copy, segments: [], lostRecords: [] };
  const { segments, losses } = await cutAtLostSegments(deps, copy, evidence, wals.segments);
  const lostCommands = await findRollback(source, copy, evidence);
  return { atMs, copy, segments, lostRecords: [...lostCommands, ...wals.losses, ...losses] };
}

/** Returns null unless every WAL that may hold records is in the dumped database. */
async function copyInsideWals(view: View, wal: DumpedWal | null, withSegments: boolean): Promise<CopiedSegment[] | null> {
  const segments: CopiedSegment[] = [];
  for (const entry of view.unendedRegistrations()) {
    if (wal === null || wal.identity === null || !entry.wal.description.endsWith(wal.identity)) return null;
    if (!withSegments) continue;
    for (const [number, bytes] of await wal.read(entry.name, positionOf(entry))) segments.push({ name: entry.name, number, bytes });
  }
  return segments;
}

/** Without `evidence`, it copies no segments. */
async function copyOutsideWals(deps: CopyDeps, source: Source, copy: LoadedDump, evidence: Evidence | null): Promise<CopiedWals> {
  const nothing = { segments: [], losses: [] };
  const { setup, database, remoteWal } = source;
  if (setup.wal.kind === "local") {
    assertOneLocalNode(copy.metadata.view);
    return evidence === null ? nothing : new LocalWalCopy(deps, source, setup.wal.directory, copy, evidence).read();
  }
  assert(remoteWal !== null, "a source's WAL is local or remote");
  assertWalLocations(copy.metadata.view, remoteWal);
  if (evidence === null) return nothing;
  deps.onProgress({ step: "wal" });
  return { segments: await copyRemoteWals(database, remoteWal, copy), losses: [] };
}

function assertWalLocations(view: View, wal: WalStore): void {
  for (const entry of view.unendedRegistrations()) {
    if (!hasWalLocation(entry, wal)) throw walElsewhere(entry);
  }
}

/** Brings `copy` forward to the moment of the listing. Each attempt reads only the segments that are new. */
async function copyRemoteWals(live: SourceDatabase, wal: WalStore, copy: LoadedDump): Promise<CopiedSegment[]> {
  const { view } = copy.metadata;
  let known = new Map<string, CopiedSegment[]>();
  for (let attempt = 0; attempt < LISTINGS_MAX; attempt++) {
    if (!(await copy.catchUpWith(live))) break;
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
      const small = new Map<number, Uint8Array>();
      await readSmallSegments({ store: wal, registration: name, numbers, onRead: ({ number, bytes }) => small.set(number, bytes) });
      const read = async (number: number) => ({ name, number, bytes: small.get(number) ?? (await wal.read(name, number)) });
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
