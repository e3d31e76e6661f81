/**
 * Tells payloads that were lost from those that were swept. Nodes delete a payload only once no needed record refers to it, so one that
 * vanished before a moment is lost if a record of that moment still does.
 */
import { LogCache } from "../../../engine/log-cache/log-cache.ts";
import { BlockCache } from "../../../engine/read/block-cache.ts";
import { ObjectReader } from "../../../engine/read/object-reader.ts";
import { StreamReader } from "../../../engine/read/stream-reader.ts";
import { decodeWalEntry } from "../../../engine/wal/entry.ts";
import { describeSegment, SEGMENT_HEADER_BYTES } from "../../../engine/wal/segment-format.ts";
import type { ObjectStore } from "../../../io/storage/object-store.ts";
import { type ClaimCheck, pathOfClaimCheck } from "../../../lib/claim-check.ts";
import { isPicoError } from "../../../lib/errors.ts";
import { MIB } from "../../../lib/limits.ts";
import type { MetadataLog } from "../../../metadata/metadata-log.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import { parsePayloadKey, payloadsPrefix } from "../../../metadata/state/payload-key.ts";
import { streamsOfScope } from "../../../services/payloads/references.ts";
import { claimsIn, ownRetainedRange, type PayloadScanDeps, scanPeriod } from "../../../services/streams/service/payload-scan.ts";
import type { PayloadScanPage } from "../../../services/streams/stream-service.ts";
import type { Item } from "./archive-format.ts";
import { loadWal } from "./dump.ts";
import type { CopiedSetup } from "./rounds.ts";
import type { CopyDeps } from "./setup.ts";

const CACHE_BYTES = 16 * MIB;

export interface VanishedPayloads {
  readonly lost: readonly Item[];
  /** The keys whose records could not be read, for example because a merge had replaced their data object. */
  readonly undecided: readonly string[];
}

/** Ignores the keys that are not those of payloads. */
export async function findLostPayloads(
  deps: CopyDeps,
  objects: ObjectStore,
  copied: CopiedSetup,
  vanishedKeys: ReadonlySet<string>,
): Promise<VanishedPayloads> {
  const { clusterId, clock } = deps;
  const { metadata } = copied.copy;
  const periods = groupByPeriod(clusterId, vanishedKeys);
  if (periods.length === 0) return { lost: [], undecided: [] };
  const lost = new Map<string, Item>();
  const collect = async (claims: AsyncIterable<ClaimCheck>): Promise<void> => {
    for await (const claim of claims) {
      const key = payloadsPrefix(clusterId) + pathOfClaimCheck(claim);
      if (vanishedKeys.has(key)) lost.set(key, { store: "objects", key, sizeBytes: claim.size });
    }
  };
  await collect(claimsInWals(deps, copied));
  const reader = new StreamReader(new LogCache(0), metadata, new ObjectReader(objects, new BlockCache(CACHE_BYTES), clusterId, clock));
  const unread: string[][] = [];
  for (const { scopeId, period, keys } of periods) {
    try {
      for (const entry of streamsOfScope(metadata.view, scopeId)) await collect(claimsInObjects(metadata, reader, entry, period));
    } catch (error) {
      if (!isPicoError(error, "corrupt")) throw error;
      unread.push(keys);
    }
  }
  return { lost: [...lost.values()], undecided: unread.flat().filter((key) => !lost.has(key)) };
}

interface PeriodKeys {
  readonly scopeId: number;
  readonly period: number;
  readonly keys: string[];
}

function groupByPeriod(clusterId: string, keys: Iterable<string>): PeriodKeys[] {
  const groups = new Map<string, PeriodKeys>();
  for (const key of keys) {
    const name = parsePayloadKey(clusterId, key);
    if (name === null) continue;
    const id = `${name.scopeId}/${name.period}`;
    const group = groups.get(id) ?? { scopeId: name.scopeId, period: name.period, keys: [] };
    group.keys.push(key);
    groups.set(id, group);
  }
  return [...groups.values()];
}

async function* claimsInObjects(
  metadata: MetadataLog,
  reader: StreamReader,
  entry: StreamEntry,
  period: number,
): AsyncGenerator<ClaimCheck> {
  const uploadedTail = (await reader.readTailState(entry.streamId))?.nextOffset ?? 0;
  const scanDeps: PayloadScanDeps = { metadata, engine: reader, settledTail: async () => uploadedTail };
  let from: number | null = null;
  do {
    const page: PayloadScanPage = await scanPeriod(scanDeps, entry, { period, from });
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
