/** The DuckDB query that reads a stream's exported files, and not those of an earlier stream of its name, which share their directory. */

/** Takes the stream's configuration, and what `readWrittenFiles` returns. */
export function duckDbQuery({ files: format, filesStatus: { location, prefixedColumns = [] } }, { sources, removedSourcesSinceMs }) {
  // A path on Windows starts with its drive.
  const path = location.replace(/^file:\/\/(?:\/(?=[a-z]:\/))?/i, "");
  // DuckDB takes the path as a glob pattern, in which brackets make a character literal.
  const directory = path.replace(/[*?[]/g, "[$&]").replaceAll("'", "''");
  const nameOf = (column) => (prefixedColumns.includes(column) ? `pico_${column}` : column);
  const read = (start, options = "") =>
    `select * from ${format === "parquet" ? "read_parquet" : "read_ndjson"}('${directory}/${nameOf("date")}=*/${start}*.${format}', union_by_name = true${options})`;
  if (sources.length === 1 && removedSourcesSinceMs === null) return `${read(`${sources[0]}-`)} limit 100;`;

  // A pattern for each segment would fail while any segment has no file.
  const [cluster] = sources[0].split("-");
  const ids = sources.map((source) => source.slice(cluster.length + 1));
  const conditions = [`regexp_matches(parse_filename(pico_file), '^${cluster}-(${ids.join("|")})-')`];
  if (removedSourcesSinceMs !== null) {
    conditions.push(`epoch_ms(${nameOf("timestamp")}) >= ${removedSourcesSinceMs}`);
  }
  return `${read(`${cluster}-`, ", filename = 'pico_file'")}\nwhere ${conditions.join(" or ")} limit 100;`;
}
