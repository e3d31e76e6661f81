/**
 * Copies payloads for a backup. The metadata does not list them, so a pass copies all those of the streams and topics that the
 * copied metadata has. It runs after the WAL is copied, by when every payload that the copy refers to has been uploaded.
 *
 * But the node may have trimmed a record since the metadata was copied, and swept its payload before the pass reached it. So a pass
 * is complete only together with an earlier one:
 *
 * - A payload that is older than the earlier pass was copied by it, or was swept before this metadata was copied and is not needed.
 * - A newer payload cannot be swept until a command closes its period, and the command log shows whether one did.
 */

import type { LogRow } from "../../../io/sql/sql-store.ts";
import type { ReadOnlySqliteSource } from "../../../io/sql/sqlite/read-only-source.ts";
import { readChunks } from "../../../io/storage/chunks.ts";
import { type Digest, listAll, type ObjectStore } from "../../../io/storage/object-store.ts";
import { isPicoError, PicoError } from "../../../lib/errors.ts";
import { decodeBatch } from "../../../metadata/commands/command-format.ts";
import { parsePayloadKey, payloadsPrefix } from "../../../metadata/state/payload-key.ts";

export type CopyEnd = readonly [store: Pick<ObjectStore, "description" | "read" | "size" | "create" | "createStreamed">, key: string];

export interface PayloadCopyDeps {
  readonly clusterId: string;
  readonly metadata: Pick<ReadOnlySqliteSource, "readLogAbove">;
  readonly from: ObjectStore;
  readonly to: ObjectStore;
  /** Called before each payload is copied. */
  readonly onProgress: (done: number) => void;
}

/** What a pass needs of the copied metadata. */
export interface CopiedScopes {
  readonly appliedIndex: number;
  /** Whether any stream or topic had payloads at that index. */
  readonly hasPayloads: boolean;
  readonly hasScope: (scopeId: number) => boolean;
}

export class PayloadCopy {
  /** Totals of all passes. */
  readonly stats = { payloads: 0, payloadBytes: 0 };
  /** The index of the metadata that the last pass used. */
  #passedIndex: number | null = null;

  constructor(private readonly deps: PayloadCopyDeps) {}

  /** Returns whether the copy now has every payload that it refers to. Throws `corrupt` for a payload with other bytes than its key names. */
  async pass({ appliedIndex, hasPayloads, hasScope }: CopiedScopes): Promise<boolean> {
    const { clusterId, from, to, onProgress } = this.deps;
    for await (const { key, sizeBytes } of listAll(from, payloadsPrefix(clusterId))) {
      const name = parsePayloadKey(clusterId, key);
      if (name === null || !hasScope(name.scopeId) || (await to.size(key)) !== null) continue;
      onProgress(this.stats.payloads);
      if (!(await copyPayload([from, key], [to, key], { sizeBytes, sha256: name.sha256 }))) continue;
      this.stats.payloads += 1;
      this.stats.payloadBytes += sizeBytes;
    }
    const since = hasPayloads ? this.#passedIndex : appliedIndex;
    this.#passedIndex = appliedIndex;
    return since !== null && !mayClosePayloads(this.deps.metadata.readLogAbove(since), hasScope);
  }
}

/** Returns false if the payload has been swept. Throws `corrupt` if it does not match `digest`. */
export async function copyPayload([from, key]: CopyEnd, [to, toKey]: CopyEnd, digest: Digest): Promise<boolean> {
  try {
    await to.createStreamed(toKey, readChunks(from, key, { start: 0, end: digest.sizeBytes }), digest);
    return true;
  } catch (error) {
    if (isPicoError(error, "payload_mismatch")) throw corruptPayload(key, from);
    if (isPicoError(error, "storage_failed") && (await from.size(key)) === null) return false;
    throw error;
  }
}

/** `rows` is null if they have been truncated. */
export function mayClosePayloads(rows: readonly Pick<LogRow, "index" | "payload">[] | null, hasScope: CopiedScopes["hasScope"]): boolean {
  if (rows === null) return true;
  return rows.some((row) =>
    decodeBatch(row.payload, `command log row ${row.index}`).commands.some(
      (command) => command.type === "close_payloads" && hasScope(command.scopeId),
    ),
  );
}

function corruptPayload(key: string, store: Pick<ObjectStore, "description">): PicoError {
  const remedy = "restore it from an earlier backup, or move it away to back up the rest";
  return new PicoError("corrupt", `the payload ${key} in ${store.description} does not have the SHA-256 in its name; ${remedy}`, {
    where: key,
  });
}
