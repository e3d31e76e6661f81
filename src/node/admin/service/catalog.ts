/** Describes one page of the catalog. Record counts and sizes come from the streams' owners, and only for the streams on the page. */
import type { Static } from "@sinclair/typebox";
import { type Clock, settlesWithin } from "../../../lib/clock.ts";
import { refreshView } from "../../../metadata/log/refresh-view.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import { recordCountBelow } from "../../../metadata/state/thinned-base.ts";
import {
  type CatalogEntry,
  type CatalogPosition,
  type CatalogRequest,
  isOutput,
  isStream,
  scanCatalog,
} from "../../../services/streams/listing/catalog.ts";
import { type ListedOutput, settingsOfOutput } from "../../../services/streams/listing/output-cursor.ts";
import { hasUncountedGaps, type TailSummary } from "../../../services/streams/service/peek.ts";
import { reservedSegmentOf } from "../../../wire/stream-name.ts";
import type { NodeCore } from "../../core/node-core.ts";
import type { CatalogResponse, CatalogStream } from "../schemas/catalog.ts";

/** After these times, the page is sent with the names and counts that are known. */
const REFRESH_WAIT_MS = 1000;
const TAILS_WAIT_MS = 3000;
/** Streams per request to an owner. Each owner gets one request at a time. */
const PEEK_STREAMS_MAX = 32;

type CatalogNode = Pick<NodeCore, "metadata" | "streams" | "topics" | "queues">;
type Tails = ReadonlyMap<number, TailSummary>;

export interface CatalogDescription extends Omit<Static<typeof CatalogResponse>, "next"> {
  readonly next: CatalogPosition | null;
}

export async function describeCatalog(node: CatalogNode, clock: Clock, request: CatalogRequest): Promise<CatalogDescription> {
  const { metadata, streams } = node;
  const { view } = metadata;
  const refreshed = refreshView(metadata);
  if (refreshed !== null) await settlesWithin(clock, refreshed, REFRESH_WAIT_MS);
  const isHidden = (entry: CatalogEntry) => reservedSegmentOf(entry.name) !== null || (isStream(entry) && streams.isExpired(entry));
  const { items, next, scannedCount } = await scanCatalog({ clock, view, outputs: node.queues.outputs, isHidden }, request);
  const parts = items.map((item) => {
    if (!("entry" in item) || isOutput(item.entry)) return [];
    return isStream(item.entry) ? [item.entry] : [...view.topics.segmentsOf(item.entry.topicId)];
  });
  // Large topics come last, so that they cannot use up the time of the other rows.
  const tails = await peekTails(node, clock, parts.toSorted((left, right) => left.length - right.length).flat());
  return {
    items: items.map((item, at) =>
      "entry" in item
        ? describeEntry(item.entry, parts[at] ?? [], tails)
        : { kind: "folder", name: item.folder, count: item.count, ...(item.hasOutputs && { hasOutputs: true }) },
    ),
    next,
    scanned: scannedCount,
  };
}

/** Returns the tails that were found in time, by stream id. */
async function peekTails({ metadata, topics }: CatalogNode, clock: Clock, entries: readonly StreamEntry[]): Promise<Tails> {
  const tails = new Map<number, TailSummary>();
  for (const entry of entries) {
    const seal = entry.segment?.seal ?? null;
    if (seal !== null)
      tails.set(entry.streamId, { nextOffset: seal.finalOffset, lastTimestampMs: seal.lastTimestampMs || null, isClosed: true });
  }
  const giveUpAtMs = clock.monotonicMs() + TAILS_WAIT_MS;
  const byOwner = Map.groupBy(entries, (entry) => metadata.view.ownerOf(entry)?.owner ?? null);
  const lookups = Promise.all(
    Array.from(byOwner, async ([owner, owned]) => {
      const listener = owner?.addresses.pico === null ? "durableStreams" : "pico";
      const peekAll = async (wanted: readonly StreamEntry[], withSizes: boolean) => {
        for (let at = 0; at < wanted.length && clock.monotonicMs() < giveUpAtMs; at += PEEK_STREAMS_MAX) {
          const streamIds = wanted.slice(at, at + PEEK_STREAMS_MAX).map(({ streamId }) => streamId);
          for (const [streamId, tail] of await topics.peekTails(streamIds, listener, withSizes)) tails.set(streamId, tail);
          await new Promise<void>((resolve) => clock.soon(resolve));
        }
      };
      // A size may take many more reads from the store than a count, so all counts come first.
      await peekAll(
        owned.filter(({ segment }) => !segment?.seal),
        false,
      );
      await peekAll(owned, true);
    }),
  );
  if (await settlesWithin(clock, lookups, TAILS_WAIT_MS)) await lookups;
  return tails;
}

/** `parts` has the stream itself, or all segments of the topic. */
function describeEntry(entry: CatalogEntry, parts: readonly StreamEntry[], tails: Tails): Static<typeof CatalogStream> {
  if (isOutput(entry)) return describeOutput(entry);
  const { contentType, ttlSeconds, expiresAtMs } = entry.settings;
  const common = {
    name: entry.name,
    contentType,
    ttlSeconds,
    expiresAtMs,
    ...sumTails(parts, tails),
    bytes: sumSizes(parts, tails),
    ...(parts.some((part) => hasUncountedGaps(part, tails.get(part.streamId))) && { compacted: true as const }),
  };
  if (isStream(entry)) return { kind: "stream", ...common, partitions: 1, closed: tails.get(entry.streamId)?.isClosed ?? entry.isClosed };
  const kind = entry.scaling === null ? "partitioned" : "elastic";
  return { kind, ...common, partitions: entry.active.length, closed: entry.status === "closed" };
}

function describeOutput(output: ListedOutput): Static<typeof CatalogStream> {
  const { name, isClosed, tail } = output;
  const settings = settingsOfOutput(output);
  return { kind: "stream", name, ...settings, records: tail, lastWriteAtMs: null, bytes: null, partitions: 1, closed: isClosed };
}

function sumTails(parts: readonly StreamEntry[], tails: Tails): Pick<Static<typeof CatalogStream>, "records" | "lastWriteAtMs"> {
  let records = 0;
  let lastWriteAtMs = 0;
  for (const part of parts) {
    const tail = tails.get(part.streamId);
    if (tail === undefined) return { records: null, lastWriteAtMs: null };
    records += recordCountBelow(part, tail.nextOffset);
    lastWriteAtMs = Math.max(lastWriteAtMs, tail.lastTimestampMs ?? 0);
  }
  return { records, lastWriteAtMs: lastWriteAtMs === 0 ? null : lastWriteAtMs };
}

function sumSizes(parts: readonly StreamEntry[], tails: Tails): number | null {
  let bytes = 0;
  for (const { streamId } of parts) {
    const sizeBytes = tails.get(streamId)?.sizeBytes;
    if (sizeBytes === undefined) return null;
    bytes += sizeBytes;
  }
  return bytes;
}
