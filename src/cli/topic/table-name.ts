/** The name of a table as the command line prints it. A part with a dot is quoted as in SQL, or it would read as two. */
import type { TableName } from "../../services/export/iceberg/table-names.ts";

const PART = /"((?:[^"]|"")*)"|[^."]+/g;

export function formatTableName(parts: readonly string[]): string {
  return parts.map((part) => (/[."]/.test(part) ? `"${part.replaceAll('"', '""')}"` : part)).join(".");
}

/** Returns null unless `formatTableName` gives exactly this text for a name with a namespace. */
export function parseTableName(text: string): TableName | null {
  const parts = Array.from(text.matchAll(PART), ([part, quoted]) => quoted?.replaceAll('""', '"') ?? part);
  if (parts.length < 2 || formatTableName(parts) !== text) return null;
  return { namespace: parts.slice(0, -1), name: parts.at(-1) ?? "" };
}
