/**
 * What the life of a node is built on: the metadata log with its mirror, and the engine over WAL and store.
 * All of it is there before the node is registered, and writes nothing until then.
 */

import { Engine } from "../engine/engine.ts";
import { RemovalGate } from "../engine/gc/delete-guard.ts";
import { BlockCache } from "../engine/read/block-cache.ts";
import { DataObjectReaders } from "../engine/read/object-reader.ts";
import { Uploader } from "../engine/upload/uploader.ts";
import type { MetadataLog } from "../metadata/metadata-log.ts";
import { Mirror } from "../mirror/mirror.ts";
import { StreamIds } from "../streams/service/id-allocator.ts";
import type { NodeCoreComponents } from "./options.ts";

export interface NodeUnits extends NodeCoreComponents {
  readonly metadata: MetadataLog;
  /** The copy of the command log in the store; null: there is none. */
  readonly mirror: Mirror | null;
  /** What every delete in the store asks first. */
  readonly removalGate: RemovalGate;
  readonly uploader: Uploader;
  readonly blockCache: BlockCache;
  readonly engine: Engine;
  /** None before the node is registered. */
  readonly ids: StreamIds;
  /** Aborts when the node stops. The reason is what ended the node by itself; null: it was told to stop. */
  readonly stopping: AbortSignal;
  /** Ends the node. */
  readonly onFatal: (error: unknown) => void;
}

export function createUnits(
  components: NodeCoreComponents,
  { metadata, stopping, onFatal }: Pick<NodeUnits, "metadata" | "stopping" | "onFatal">,
): NodeUnits {
  const { clock, random, log, sql, store, wal, settings } = components;
  const { clusterId, isMirrored, mirrorSnapshotLogBytes: snapshotLogBytes } = settings;
  const common = { clusterId, clock, random, log, store, metadata, onFatal };
  const mirror = isMirrored ? new Mirror({ ...common, sql, ...(snapshotLogBytes === undefined ? {} : { snapshotLogBytes }) }) : null;
  const removalGate = new RemovalGate({
    ...common,
    clusterIdentity: metadata.clusterIdentity,
    ...(mirror === null ? {} : { cover: (index: number) => mirror.cover(index) }),
  });
  const uploader = new Uploader(common);
  const blockCache = new BlockCache(settings.blockCacheBytes);
  const readers = new DataObjectReaders(store, blockCache, clusterId, clock);
  const isCleaner = () => metadata.isLeaseHeld;
  const engine = new Engine({ ...common, wal, readers, uploader, gate: removalGate, isCleaner, settings });
  const ids = new StreamIds(metadata);
  return { ...components, metadata, mirror, removalGate, uploader, blockCache, engine, ids, stopping, onFatal };
}
