/** Finds out whether an export has repeated records that an earlier one had put into the same directory. */
import fs from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { loadParquet } from "../../services/export/formats/load-encoder.ts";

/** The names of one segment's files differ only in their first offset, and sort by it. */
const FIRST_OFFSET = /\d{20}(?=\.\w+$)/;
const SEQ_FIELD_ID = 2;

export interface Overlap {
  readonly earlier: string;
  readonly later: string;
}

/** Returns a new file and a neighbour from another export that share records, or null. All paths are relative to `root`. */
export async function findOverlap(root: string, newPaths: readonly string[]): Promise<Overlap | null> {
  for (const [directory, paths] of Map.groupBy(newPaths, (path) => dirname(path))) {
    const newNames = new Set(paths.map((path) => basename(path)));
    const names = (await fs.readdir(join(root, directory))).sort();
    for (const series of Map.groupBy(names, (name) => name.replace(FIRST_OFFSET, "")).values()) {
      for (const [at, later] of series.entries()) {
        const earlier = series[at - 1];
        if (earlier === undefined || newNames.has(earlier) === newNames.has(later)) continue;
        // The files belong to the user, and one that cannot be read must not fail an export that is complete.
        const lastOffset = await readLastOffset(join(root, directory, earlier)).catch(() => null);
        const isShared = lastOffset !== null && lastOffset >= Number(FIRST_OFFSET.exec(later)?.[0]);
        if (isShared) return { earlier: join(directory, earlier), later: join(directory, later) };
      }
    }
  }
  return null;
}

async function readLastOffset(path: string): Promise<number | null> {
  const bytes = await fs.readFile(path);
  if (path.endsWith(".jsonl")) {
    const lastLine = bytes.subarray(bytes.lastIndexOf("\n", -2) + 1);
    return Number(JSON.parse(lastLine.toString()).seq);
  }
  const { columns } = (await loadParquet()).readStatistics(bytes);
  const upper = columns.find(({ id }) => id === SEQ_FIELD_ID)?.bounds?.upper;
  return upper === undefined ? null : Number(Buffer.from(upper).readBigInt64LE());
}
