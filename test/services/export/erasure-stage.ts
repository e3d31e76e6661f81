/** Adds keyed records and erasures to the node of `table-stage.ts`. Everything about the person who is erased contains `ERASED`. */
import { zstdDecompressSync } from "node:zlib";
import type { NewRecord } from "../../../src/engine/records/record.ts";
import { tableExportOf } from "../../../src/metadata/apply/table-scope.ts";
import type { Erasure } from "../../../src/metadata/state/erasure.ts";
import { ERASURE_STAGES, type ErasureStage } from "../../../src/wire/erasure.ts";
import { advanceUntil, settled } from "../../support/manual-clock.ts";
import { startTableStage, type TestFileStore } from "./table-stage.ts";

/** It is short and sorts first, so the bounds of a column have all of it. */
export const ERASED = "Alice";
const ZSTD_MAGIC = Buffer.from("28b52ffd", "hex");

export type ErasureTestStage = Awaited<ReturnType<typeof startErasureStage>>;

export function recordOf(key: string, n: number | string): NewRecord {
  return { key: Buffer.from(key), headers: [], body: Buffer.from(`{"n":${n},"name":"${key}"}`) };
}

export async function startErasureStage(options: Parameters<typeof startTableStage>[0] = {}) {
  const stage = await startTableStage(options);
  const erasure = (): Erasure | undefined => {
    const { view } = stage.core.metadata;
    return tableExportOf(view, view.topics.byName("/s")?.topicId ?? view.streamByName("/s")?.streamId ?? 0)?.erasure;
  };
  const reach = (name: ErasureStage) => {
    const isReached = (): boolean => ERASURE_STAGES.indexOf(erasure()?.stage ?? "records") >= ERASURE_STAGES.indexOf(name);
    return advanceUntil(stage.clock, isReached, { stepMs: 250, limitMs: 1_200_000, what: `the erasure reaches ${name}` });
  };
  const startErasure = (key: string | Uint8Array = ERASED) => stage.wait(stage.core.erasures.start("/s", [Buffer.from(key)]));
  return Object.assign(stage, {
    erasure,
    reach,
    startErasure,
    /** Resolves once the table is done. */
    async erase(key?: string | Uint8Array): Promise<void> {
      await startErasure(key);
      await reach("payloads");
    },
    async addFile(...records: readonly NewRecord[]): Promise<void> {
      await stage.appendRecords("/s", records);
      await stage.flush();
    },
    /** Returns the sorted values of a column in the current snapshot. */
    column: async (fieldId: number): Promise<unknown[]> => (await stage.files(fieldId)).flat().sort(),
    holdDeletes: (untilMs: number | null) => settled(stage.core.metadata.propose({ type: "hold_removal", untilMs }).outcome),
  });
}

/** Returns the keys of the files that contain the bytes, as they are or in a compressed page. */
export async function findBytes(store: TestFileStore, bytes: string | Uint8Array = ERASED): Promise<string[]> {
  const found: string[] = [];
  for (const key of [...store.keys]) {
    const file = Buffer.from((await store.read(key)) ?? []);
    const parts = [file];
    for (let at = file.indexOf(ZSTD_MAGIC); at >= 0; at = file.indexOf(ZSTD_MAGIC, at + 1))
      parts.push(zstdDecompressSync(file.subarray(at)));
    if (parts.some((part) => part.includes(bytes))) found.push(key);
  }
  return found;
}
