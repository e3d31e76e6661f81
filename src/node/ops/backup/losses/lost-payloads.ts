/**
 * Finds the payloads that a record of the copied moment refers to, but that the source did not have. Nodes delete a payload only once no
 * needed record refers to it, so these are lost, whereas any other that has vanished was swept.
 */

import { type ClaimCheck, pathOfClaimCheck } from "../../../../domain/claim-check.ts";
import { LogCache } from "../../../../engine/log-cache/log-cache.ts";
import { BlockCache } from "../../../../engine/read/block-cache.ts";
import { ObjectReader } from "../../../../engine/read/object-reader.ts";
import { StreamReader } from "../../../../engine/read/stream-reader.ts";
import { decodeWalEntry } from "../../../../engine/wal/entry.ts";
import { describeSegment, SEGMENT_HEADER_BYTES } from "../../../../engine/wal/segment-format.ts";
import type { ObjectStore } from "../../../../io/storage/object-store.ts";
import { mapConcurrently } from "../../../../lib/async/map-concurrently.ts";
import { isPicoError } from "../../../../lib/errors.ts";
import { MIB } from "../../../../lib/units.ts";
import { storedStreamsOfScope } from "../../../../metadata/apply/table-scope.ts";
import type { MetadataLog } from "../../../../metadata/metadata-log.ts";
import type { StreamEntry } from "../../../../metadata/state/entries.ts";
import { parsePayloadKey, payloadsPrefix } from "../../../../metadata/state/payload-key.ts";
import { periodAt, type TimeWindow, windowOf } from "../../../../metadata/state/payload-scope.ts";
import type { View } from "../../../../metadata/state/view.ts";
import { claimsIn, ownRetainedRange, type PayloadScanDeps, scanWindow } from "../../../../services/streams/service/payload-scan.ts";
import type { PayloadScanPage } from "../../../../services/streams/stream-service.ts";
import { loadWal } from "../capture/dump.ts";
import type { CopiedSetup } from "../capture/rounds.ts";
import type { Source } from "../capture/source.ts";
import type { Item } from "../core/archive-format.ts";
import type { Address } from "../core/item-copy.ts";
import type { CopyDeps } from "../core/setup.ts";

const CACHE_BYTES = 16 * MIB;
const CONCURRENT_SCANS = 4;

/** Limits the search to what can have changed since an earlier backup. */
export interface EarlierBackup {
  readonly atMs: number;
  /** The keys that it had or missed, and that the source lacks now. Those that are not payloads are ignored. */
  readonly vanishedKeys: ReadonlySet<string>;
}

export interface LostPayloads {
  readonly lost: readonly Item[];
  /** The streams and topics whose records could not all be read, because a data object is missing or damaged. */
  readonly unreadScopeIds: ReadonlySet<number>;
}

interface Scan {
  readonly scopeId: number;
  readonly window: TimeWindow | null;
}

/** Without `earlier`, it reads all records of the streams that have payloads. `copyOf` gives the address of a data object's copy. */
export async function findLostPayloads(
  deps: CopyDeps,
  source: Source,
  copied: CopiedSetup,
  copyOf: (key: string) => Address,
  earlier: EarlierBackup | null,
): Promise<LostPayloads> {
  const foundKeys = new Set([...copied.image.items, ...copied.faultyItems.map(({ item }) => item)].map(({ key }) => key));
  const lost = new Map<string, Item>();
  const scans = planScans(deps.clusterId, copied.copy.metadata.view, earlier);
  const unreadScopeIds = await scanReferences(deps, source, copied, copyOf, scans, (item) => {
    if (!foundKeys.has(item.key)) lost.set(item.key, item);
  });
  return { lost: [...lost.values()], unreadScopeIds };
}

/**
 * Forgets the damaged payloads that no record refers to. Some stores accept an upload with other bytes than were reserved. The node has
 * rejected its append, and the object stays until it is swept.
 */
export async function withoutRejectedUploads(
  deps: CopyDeps,
  source: Source,
  copied: CopiedSetup,
  copyOf: (key: string) => Address,
): Promise<CopiedSetup> {
  const nameOf = (key: string): ReturnType<typeof parsePayloadKey> => parsePayloadKey(deps.clusterId, key);
  const suspects = new Set(copied.faultyItems.flatMap(({ item, hasCopy }) => (hasCopy || nameOf(item.key) === null ? [] : item.key)));
  const scans = scansOfKeys(deps.clusterId, suspects);
  const unreadScopeIds = await scanReferences(deps, source, copied, copyOf, scans, ({ key }) => suspects.delete(key));
  const isRejected = (key: string): boolean => suspects.has(key) && !unreadScopeIds.has(nameOf(key)?.scopeId ?? 0);
  return { ...copied, faultyItems: copied.faultyItems.filter(({ item }) => !isRejected(item.key)) };
}

/** Calls `onReference` for the payloads of the scanned records, and of those in the WALs. Returns the scopes that it could not read. */
async function scanReferences(
  deps: CopyDeps,
  { objects }: Source,
  copied: CopiedSetup,
  copyOf: (key: string) => Address,
  scans: readonly Scan[],
  onReference: (item: Item) => void,
): Promise<Set<number>> {
  const { clusterId, clock } = deps;
  const { metadata } = copied.copy;
  const unreadScopeIds = new Set<number>();
  if (scans.length === 0) return unreadScopeIds;
  deps.onProgress({ step: "references" });
  const collect = async (claims: AsyncIterable<ClaimCheck>): Promise<void> => {
    for await (const claim of claims)
      onReference({ store: "objects", key: payloadsPrefix(clusterId) + pathOfClaimCheck(claim), sizeBytes: claim.size });
  };
  await collect(claimsInWals(deps, copied));

  // The source is usually nearer, but a merge there may have deleted an object of the copied moment.
  const read: ObjectStore["read"] = async (key, range) => {
    const copy = copyOf(key);
    return (await objects.read(key, range)) ?? copy.store.read(copy.key, range);
  };
  const objectReader = new ObjectReader({ description: objects.description, read }, new BlockCache(CACHE_BYTES), clusterId, clock);
  const reader = new StreamReader(new LogCache(0), metadata, objectReader);
  await mapConcurrently(scans, CONCURRENT_SCANS, async ({ scopeId, window }) => {
    try {
      for (const entry of storedStreamsOfScope(metadata.view, scopeId)) await collect(claimsInObjects(metadata, reader, entry, window));
    } catch (error) {
      if (!isPicoError(error, "corrupt")) throw error;
      unreadScopeIds.add(scopeId);
    }
  });
  return unreadScopeIds;
}

export function describeLostPayload({ objects }: Source, { key }: Item): string {
  return `the payload ${key} is missing from ${objects.description}`;
}

function planScans(clusterId: string, view: View, earlier: EarlierBackup | null): Scan[] {
  if (earlier === null) return Array.from(view.payloadScopes(), ({ scopeId }) => ({ scopeId, window: null }));
  const { startMs } = windowOf(periodAt(earlier.atMs));
  const recent = Array.from(view.payloadScopes(), ({ scopeId, lastPeriod }) => ({
    scopeId,
    window: { startMs, endMs: windowOf(lastPeriod).endMs },
  }));
  return [...recent.filter(({ window }) => startMs < window.endMs), ...scansOfKeys(clusterId, earlier.vanishedKeys)];
}

/** A record refers to a payload within the window of the period in its key. */
function scansOfKeys(clusterId: string, keys: Iterable<string>): Scan[] {
  const scans = new Map<string, Scan>();
  for (const key of keys) {
    const name = parsePayloadKey(clusterId, key);
    if (name !== null) scans.set(`${name.scopeId}/${name.period}`, { scopeId: name.scopeId, window: windowOf(name.period) });
  }
  return [...scans.values()];
}

async function* claimsInObjects(
  metadata: MetadataLog,
  reader: StreamReader,
  entry: StreamEntry,
  window: TimeWindow | null,
): AsyncGenerator<ClaimCheck> {
  const uploadedTail = (await reader.readTailState(entry.streamId))?.nextOffset ?? 0;
  const scanDeps: PayloadScanDeps = { metadata, engine: reader, settledTail: async () => uploadedTail };
  let from: number | null = null;
  do {
    const page: PayloadScanPage = await scanWindow(scanDeps, entry, window, from);
    yield* page.claims;
    from = page.next;
  } while (from !== null);
}

async function* claimsInWals(deps: CopyDeps, { copy, image }: CopiedSetup): AsyncGenerator<ClaimCheck> {
  const { view } = copy.metadata;
  for (const registration of view.unendedRegistrations()) {
    for await (const { number, bytes } of (await loadWal(deps, registration, image.segments)).segments()) {
      if (number <= registration.committedNumber) continue;
      for (let at = SEGMENT_HEADER_BYTES; at < bytes.length; ) {
        const entry = decodeWalEntry(bytes, at, describeSegment(registration.name, number));
        at = entry.end;
        const stream = view.streamById(entry.streamId);
        if (stream === null || entry.batch === null) continue;
        const retained = ownRetainedRange(view, stream);
        const range = { start: Math.max(retained.start, entry.baseOffset), end: Math.min(retained.end, entry.nextOffset) };
        if (range.start < range.end) yield* claimsIn(entry.batch, range);
      }
    }
  }
}
