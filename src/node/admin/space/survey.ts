/** Counts the bytes of all records, payloads and exported files. It only reads, so it works on a full disk. */
import { BlockCache } from "../../../engine/read/block-cache.ts";
import { ObjectReader } from "../../../engine/read/object-reader.ts";
import { SizeSurvey } from "../../../engine/search/size-survey.ts";
import { listAll, type ObjectStore } from "../../../io/storage/object-store.ts";
import { type Clock, settlesWithin } from "../../../lib/clock.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import { MIB } from "../../../lib/units.ts";
import { parsePayloadKey, payloadsPrefix } from "../../../metadata/state/payload-key.ts";
import { streamDirectoryOfKey } from "../../../services/export/iceberg/table-paths.ts";
import type { NodeCore } from "../../core/node-core.ts";

/** After this time, the survey ends with what it has counted. */
export const SURVEY_MS_MAX = 30_000;
/** The survey has its own cache, so that it evicts nothing that readers need. */
const CACHE_BYTES = 4 * MIB;

export interface SurveyDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly clusterId: string;
  readonly node: Pick<NodeCore, "metadata" | "engine">;
  readonly store: ObjectStore;
  readonly fileStore: Pick<ObjectStore, "list">;
}

export interface Survey {
  /** By the id of a stream or of a compacted base. */
  readonly records: ReadonlyMap<number, number>;
  /** By the id of a plain stream or a topic. */
  readonly payloads: ReadonlyMap<number, number>;
  /** By the directory that is named after the stream. */
  readonly files: ReadonlyMap<string, number>;
  readonly isComplete: boolean;
}

export async function surveySpace({ clock, log, clusterId, node, store, fileStore }: SurveyDeps): Promise<Survey> {
  const objects = new ObjectReader(store, new BlockCache(CACHE_BYTES), clusterId, clock);
  const records = new SizeSurvey({ clock, view: node.metadata.view, cache: node.engine.cache, objects });
  const payloads = new Map<number, number>();
  const files = new Map<string, number>();
  const timeUp = new AbortController();

  async function sum<Key>(
    sums: Map<Key, number>,
    listing: ReturnType<typeof listAll>,
    groupOf: (key: string) => Key | null,
  ): Promise<void> {
    for await (const { key, sizeBytes } of listing) {
      timeUp.signal.throwIfAborted();
      const group = groupOf(key);
      if (group !== null) sums.set(group, (sums.get(group) ?? 0) + sizeBytes);
    }
  }

  const counts = Promise.allSettled([
    records.run(timeUp.signal),
    sum(payloads, listAll(store, payloadsPrefix(clusterId)), (key) => parsePayloadKey(clusterId, key)?.scopeId ?? null),
    sum(files, listAll(fileStore, ""), streamDirectoryOfKey),
  ]);
  const isInTime = await settlesWithin(clock, counts, SURVEY_MS_MAX);
  timeUp.abort();
  const errors = isInTime ? (await counts).flatMap((count) => (count.status === "rejected" ? [count.reason] : [])) : ["timed out"];
  for (const error of errors) log.warn("failed to measure the space of all streams", { error });
  return { records: records.bytesById, payloads, files, isComplete: errors.length === 0 };
}
