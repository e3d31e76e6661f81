/** The DuckDB query that reads a stream's exported files. */

export function duckDbQuery(format, location) {
  // DuckDB takes the path as a glob pattern, in which brackets make a character literal.
  const directory = location.replace(/^file:\/\//, "").replace(/[*?[]/g, "[$&]");
  const pattern = `${directory}/date=*/*.${format}`.replaceAll("'", "''");
  return `select * from ${format === "parquet" ? "read_parquet" : "read_ndjson"}('${pattern}', union_by_name = true) limit 100;`;
}
