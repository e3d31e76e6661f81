/** Says where the files of a stream or topic are, which of those in their directory are its own, and when it gets the next. */
import { streamsOfScope } from "../../metadata/apply/table-scope.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import { isTableProgress } from "../../metadata/state/file-export.ts";
import type { ClusterStreams } from "../cluster/cluster-streams.ts";
import type { FileStore, WrittenFiles } from "./file-service.ts";
import { fileDueAtMs, fileSource, streamDirectory } from "./formats/paths.ts";
import { findTable } from "./table-lookup.ts";

interface WrittenFilesDeps {
  readonly metadata: Pick<Metadata, "view"> & { readonly clusterIdentity: string };
  readonly cluster: Pick<ClusterStreams, "timestampsAt">;
  readonly store: FileStore;
}

export async function describeWrittenFiles(deps: WrittenFilesDeps, name: string, scopeId: number): Promise<WrittenFiles> {
  const { metadata, store } = deps;
  const streams = streamsOfScope(metadata.view, scopeId);
  const topic = metadata.view.topics.byId(scopeId);
  const table = findTable(metadata, store, scopeId);
  const dueTimes = [...(await fileDueTimes(deps, streams)), ...(table?.pointer.waiting.map(({ dueAtMs }) => dueAtMs) ?? [])];
  return {
    tableLocation: table?.directory.location ?? null,
    plainLocation: streams.some(hasPlainFiles) ? `${store.description}/${streamDirectory(name)}` : null,
    sources: streams.map(({ streamId }) => fileSource(metadata.clusterIdentity, streamId)),
    removedSourcesSinceMs: topic !== null && topic.nextSegmentId > streams.length ? topic.createdAtMs : null,
    nextWriteAtMs: dueTimes.length === 0 ? null : Math.min(...dueTimes),
  };
}

function hasPlainFiles(entry: StreamEntry): boolean {
  const { files, otherFiles } = entry;
  if (files === undefined) return false;
  if (files.format === "iceberg" || isTableProgress(entry)) return (otherFiles?.fileCount ?? 0) > 0;
  return files.format !== null || files.fileCount > 0;
}

/** Returns a time for each stream that has unexported records. */
async function fileDueTimes({ cluster }: WrittenFilesDeps, streams: readonly StreamEntry[]): Promise<number[]> {
  const exported = streams.flatMap(({ streamId, startOffset, files }) => (files?.format ? [{ streamId, startOffset, files }] : []));
  const oldestTimes = await cluster.timestampsAt(
    new Map(exported.map(({ streamId, startOffset, files }) => [streamId, Math.max(startOffset, files.exportedOffset)])),
  );
  return exported.flatMap(({ streamId, files }) => {
    const oldestMs = oldestTimes.get(streamId);
    return oldestMs === undefined ? [] : [fileDueAtMs(oldestMs, files.intervalMs)];
  });
}
