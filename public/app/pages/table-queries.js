/** The programs that read a stream's Iceberg table through the catalog. */

const quoteWith = (mark) => (text) => `${mark}${text.replaceAll(mark, mark + mark)}${mark}`;
const sqlString = quoteWith("'");
const shellWord = (text) => `'${text.replaceAll("'", "'\\''")}'`;

/** Returns pairs of a title and a program. `table` has the levels of the namespace, and then the name. */
export function tableQueries(table, listenerUrl) {
  const uri = `${listenerUrl}/_sys/iceberg`;
  // DuckDB has one level of schemas, so it joins those of a namespace with dots.
  const duckDbName = [table.slice(0, -1).join("."), table.at(-1)].map(quoteWith('"')).join(".");
  const duckDb = [
    `attach '' as pico (type iceberg, endpoint ${sqlString(uri)}, authorization_type 'none');`,
    `select * from pico.${duckDbName} limit 100;`,
  ];
  const python = [
    "from pyiceberg.catalog import load_catalog",
    `table = load_catalog("pico", uri=${JSON.stringify(uri)}).load_table((${table.map((part) => JSON.stringify(part)).join(", ")}))`,
    "print(table.scan(limit=100).to_arrow())",
  ];
  const spark = [
    "spark-sql --packages org.apache.iceberg:iceberg-spark-runtime-4.0_2.13:1.10.0",
    "--conf spark.sql.catalog.pico=org.apache.iceberg.spark.SparkCatalog --conf spark.sql.catalog.pico.type=rest",
    `--conf ${shellWord(`spark.sql.catalog.pico.uri=${uri}`)}`,
    `-e ${shellWord(`select * from pico.${table.map(quoteWith("`")).join(".")} limit 100`)}`,
  ];
  return [
    ["DuckDB", duckDb.join("\n")],
    ["PyIceberg", python.join("\n")],
    ["Spark", spark.join(" \\\n  ")],
  ];
}
