/** The DuckDB query that reads a stream's exported files. */

/** Returns null if the files are in the node's memory, where DuckDB cannot reach them. */
export function duckDbQuery(format, location) {
  if (location.startsWith("mem://")) return null;
  // DuckDB takes the path as a glob pattern, in which brackets make a character literal.
  const directory = location.replace(/^file:\/\//, "").replace(/[*?[]/g, "[$&]");
  const pattern = `${directory}/date=*/*.${format}`.replaceAll("'", "''");
  return `select * from ${format === "parquet" ? "read_parquet" : "read_ndjson"}('${pattern}', union_by_name = true) limit 100;`;
}
