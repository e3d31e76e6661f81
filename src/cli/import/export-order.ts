/**
 * Orders exported files so that each key's records stay in order. Their names cannot: a parent segment must come before its children,
 * which have higher ids, and may share a day with them.
 */
import { formatOfName } from "./file-format.ts";
import type { RecordOrigin } from "./input/reader.ts";
import type { RecordScanner } from "./record-scanner.ts";
import { invalidOperand, type Source, streamDirectoryOf } from "./sources.ts";

interface ExportedSource extends RecordOrigin {
  readonly source: Source;
}

/** Returns the sources unchanged unless all that have records are exports. Throws `settings` and `InvalidFile`. */
export async function inExportOrder(sources: readonly Source[], scanner: RecordScanner): Promise<readonly Source[]> {
  const exported: ExportedSource[] = [];
  for (const source of sources) {
    if (formatOfName(source.name) === "csv") return sources;
    const [first] = await scanner.open(source);
    if (first === undefined) continue;
    if (first.origin === undefined) return sources;
    exported.push({ source, ...first.origin });
  }
  for (const [operand, files] of Map.groupBy(exported, ({ source }) => source.operand)) {
    const [first, second] = new Set(files.map(({ source }) => streamDirectoryOf(source)));
    if (operand === null || second === undefined) continue;
    throw invalidOperand(operand, `holds the exports of several streams, such as ${first} and ${second}; name the ones to import`);
  }
  const streams = Map.groupBy(exported, ({ source }) => streamDirectoryOf(source));
  return [...streams.values()].flatMap((files) => files.sort(byOrigin).map(({ source }) => source));
}

/** The time comes before the sequence, because a stream that was deleted and recreated counts from 0 again. */
function byOrigin(left: RecordOrigin, right: RecordOrigin): number {
  return left.segment - right.segment || left.timestampMs - right.timestampMs || left.seq - right.seq;
}
