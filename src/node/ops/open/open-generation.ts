/**
 * Serves a generation of a backup to readers, without copying its objects. It is a restore into memory, with a node on top.
 *
 * Invariants:
 * - Nothing outside this process changes. The node's database, WAL and files are in memory, and its store only reads from the backup.
 * - The node's settings are fixed. None comes from the caller's flags or environment, so it knows no location of the original.
 * - The only token is a new one, which can only view.
 */
import type { MemoryLimit } from "../../../io/memory-limit.ts";
import type { StorageSettings } from "../../config/settings.ts";
import { type RunningNode, type StartNode, startNode } from "../../node.ts";
import type { CopyDeps } from "../backup/core/setup.ts";
import { memoryBackends } from "./backends.ts";
import { restoreInMemory } from "./memory-restore.ts";
import { ReadThroughStore } from "./read-through-store.ts";
import { openedNodeSettings } from "./settings.ts";
import { readBackup } from "./stored-backup.ts";

export interface OpenOptions {
  /** Selects the newest generation that is not later than this. Null for the newest of all. */
  readonly atMs: number | null;
  /** `pico` leaves out the listeners of Durable Streams, Kafka and the admin API. @default "all" */
  readonly listeners?: "all" | "pico";
  /** @default ample */
  readonly memoryLimit?: MemoryLimit | undefined;
  /** @default the real one */
  readonly startNode?: StartNode;
}

export interface OpenedGeneration extends AsyncDisposable {
  /** The URL of the Pico listener. */
  readonly endpoint: string;
  /** It can view everything on every listener, and change nothing. */
  readonly token: string;
  /** The moment of the backup. */
  readonly atMs: number;
  /** What the backup lacks, and other notes for the operator. Reads that need a missing object fail. */
  readonly warnings: readonly string[];
  readonly hasSteps: RunningNode["hasSteps"];
  readonly node: Pick<RunningNode, "addresses" | "stopped">;
  /** Stops the node and releases the backup. It can be called more than once. */
  close(): Promise<void>;
}

/**
 * `place` is an archive or a data directory. Resolves once the node serves, and the transactions that were open have been aborted.
 * Throws `settings` if there is no such backup, and `corrupt` or `incompatible` if its metadata cannot be read.
 */
export async function openGeneration(deps: CopyDeps, place: StorageSettings, options: OpenOptions): Promise<OpenedGeneration> {
  const { clusterId, log } = deps;
  const { listeners = "all", memoryLimit, startNode: start = startNode } = options;
  await using opening = new AsyncDisposableStack();
  const { image, objects, warnings } = await readBackup(deps, place, options.atMs, opening);
  const { sql, recovered, token, freeNodeId } = await restoreInMemory(deps, image, opening);
  const store = new ReadThroughStore(objects, recovered);
  const settings = openedNodeSettings({ clusterId, nodeId: freeNodeId, listeners, memoryLimit });
  const node = await start(settings, log, new AbortController().signal, async () => memoryBackends(deps, settings, { sql, store }));
  opening.defer(() => node.stop("the backup is being closed"));

  const opened = opening.move();
  const close = (): Promise<void> => opened.disposeAsync();
  return {
    endpoint: `http://${node.addresses.pico}`,
    token,
    atMs: image.atMs,
    warnings,
    hasSteps: (queue) => node.hasSteps(queue),
    node,
    close,
    [Symbol.asyncDispose]: close,
  };
}
