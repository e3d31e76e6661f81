/** The DuckDB query that reads a stream's exported files. */

/** `prefixedColumns` are those of the status of the files. */
export function duckDbQuery(format, location, prefixedColumns = []) {
  // A path on Windows starts with its drive.
  const path = location.replace(/^file:\/\/(?:\/(?=[a-z]:\/))?/i, "");
  // DuckDB takes the path as a glob pattern, in which brackets make a character literal.
  const directory = path.replace(/[*?[]/g, "[$&]");
  const day = prefixedColumns.includes("date") ? "pico_date" : "date";
  const pattern = `${directory}/${day}=*/*.${format}`.replaceAll("'", "''");
  return `select * from ${format === "parquet" ? "read_parquet" : "read_ndjson"}('${pattern}', union_by_name = true) limit 100;`;
}
