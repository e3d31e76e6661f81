/** Turns the FILE operands into a list of files. */
import { dirname, join, resolve } from "node:path";
import { listDirectory, statPath } from "../../io/storage/file/path-info.ts";
import { PicoError } from "../../lib/errors.ts";
import { formatOfName } from "./file-format.ts";

/** What Hive, Spark and pyarrow write for a null value in a directory's name. */
const NULL_PARTITION = "__HIVE_DEFAULT_PARTITION__";

export interface Source {
  /** As the user would write it. */
  readonly name: string;
  readonly path: string;
  /** The directory operand that the file was found in, or null if the file was named. */
  readonly operand: string | null;
  /** The values of `column=value` directories below the operand. Programs that partition a table leave those columns out of its files. */
  readonly partitions: readonly (readonly [column: string, value: string | null])[];
}

/** A directory contributes its files in the order of their names, with numbers by value. Throws `settings`. */
export async function findSources(operands: readonly string[], workingDirectory: string, note: (text: string) => void): Promise<Source[]> {
  const byName = new Intl.Collator("en", { numeric: true }).compare;
  const sources = new Map<string, Source>();
  const visit = async (source: Source): Promise<void> => {
    const { name, path, operand } = source;
    const kind = (await statPath(path))?.kind;
    if (kind === "directory") {
      // Hidden files and markers such as `_SUCCESS` are not data.
      const entries = (await listDirectory(path)).filter((entry) => !/^[._]/.test(entry) || /^_.*=/.test(entry));
      const partitions = operand === null ? [] : [...source.partitions, ...partitionOf(name)];
      for (const entry of entries.sort().sort(byName)) {
        await visit({ name: join(name, entry), path: join(path, entry), operand: operand ?? name, partitions });
      }
    } else if (operand !== null && formatOfName(name) === null) note(`${name}: skipped, because the name does not show a known format`);
    else if (kind === undefined && name !== "-") throw invalidOperand(name, "does not exist; check the path");
    else if (kind !== "file") throw invalidOperand(name, "is not a regular file, and an import reads its input twice; save it to a file");
    else if (sources.has(path)) throw invalidOperand(name, "is given twice; name it once");
    else sources.set(path, source);
  };
  for (const name of operands) {
    const countBefore = sources.size;
    await visit({ name, path: resolve(workingDirectory, name), operand: null, partitions: [] });
    if (sources.size === countBefore) throw invalidOperand(name, "has no .parquet, .jsonl, .json or .csv files; check the path");
  }
  return [...sources.values()];
}

/** Returns the directory of the stream that an exported file belongs to. */
export function streamDirectoryOf({ name }: Source): string {
  return dirname(name).replace(/(^|[\\/])date=[^\\/]*$/, "");
}

function partitionOf(directory: string): Source["partitions"] {
  const [, column, value = ""] = /([^\\/=]+)=([^\\/]*)$/.exec(directory) ?? [];
  return column === undefined ? [] : [[percentDecoded(column), value === NULL_PARTITION ? null : percentDecoded(value)]];
}

/** Not every program escapes `%`. */
function percentDecoded(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

export function invalidOperand(name: string, problem: string): PicoError {
  return new PicoError("settings", `FILE ${JSON.stringify(name)} ${problem}`, { flag: "FILE" });
}
