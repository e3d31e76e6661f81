/** Notices an export that continues at an offset of a stream which has since been deleted and created again. */
import fs from "node:fs/promises";
import { basename, join } from "node:path";
import { streamDirectory } from "../../services/export/formats/paths.ts";
import type { RecordRange } from "./record-range.ts";

const STREAM_ID = /^export-(\d+)-/;

/** Returns a warning if the range skips the stream's first records, and all earlier files below `root` are another stream's. */
export async function describeReplacedStream(root: string, name: string, streamId: number, { start }: RecordRange): Promise<string | null> {
  const from = start !== null && "position" in start ? Number(start.position.text) : 0;
  if (from === 0 || Number.isNaN(from)) return null;
  const directory = join(root, streamDirectory(name));
  // The directory is missing before the first export. Any other problem with it shows when the files are written.
  const paths = await fs.readdir(directory, { recursive: true }).catch((): string[] => []);
  const ids = paths.flatMap((path) => STREAM_ID.exec(basename(path))?.[1] ?? []);
  if (ids.length === 0 || ids.includes(String(streamId))) return null;
  const problem = `the files of ${name} in ${directory} come from another stream of that name, so this one's first records are in no file`;
  return `${problem}; export them with --before ${from} instead of --from`;
}
