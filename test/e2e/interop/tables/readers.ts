/** Has other programs read a table: PyIceberg, and with `PICO_ALL_TABLE_READERS` also DuckDB, Spark and Iceberg's Java library. */
import { join } from "node:path";
import { jarsOf } from "../../../api/kafka/support/jars.ts";
import { installPython, run } from "../files/python.ts";

const ARTIFACTS = [
  ...["core", "data", "parquet", "aws", "aws-bundle"].map((name) => `org.apache.iceberg:iceberg-${name}:1.10.0`),
  ...["api", "runtime"].map((name) => `org.apache.hadoop:hadoop-client-${name}:3.4.1`),
  "org.apache.parquet:parquet-column:1.16.0",
];

const SPARK_ARTIFACTS = ["spark-runtime-4.0_2.13", "aws-bundle"].map((name) => `org.apache.iceberg:iceberg-${name}:1.10.0`);

const ALL_READERS = ["pyiceberg", "duckdb", "java", "spark"] as const;
export type Reader = (typeof ALL_READERS)[number];
export const READERS: readonly Reader[] = process.env.PICO_ALL_TABLE_READERS ? ALL_READERS : ["pyiceberg"];

/** A null value selects the rows in which the column is null. */
export type Filter = readonly [column: string, operator: "=" | "<" | ">=", value: string | number | boolean | null];

export interface TableSource {
  /** The URL of the catalog. Without it, `table` is the table's location. */
  readonly catalog?: string;
  readonly table: string;
  /** Of S3. The credentials come from the environment. */
  readonly endpoint?: string;
  /** For the catalog. */
  readonly token?: string;
}

export function installPyIceberg(): Promise<string> {
  return installPython("pyiceberg-python", join(import.meta.dir, "requirements.txt"));
}

export function installReader(reader: "duckdb" | "spark"): Promise<string> {
  return installPython(`${reader}-iceberg-python`, join(import.meta.dir, `requirements-${reader}.txt`));
}

async function commandOf(reader: Reader): Promise<string[]> {
  if (reader === "java") {
    const classPath = join(await jarsOf("iceberg", ARTIFACTS), "*");
    return ["java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", classPath, join(import.meta.dir, "ReadTable.java")];
  }
  return [...(await pythonOf(reader)), join(import.meta.dir, "read_table.py"), reader];
}

/** Returns the command for a Python that has the reader. */
export async function pythonOf(reader: Exclude<Reader, "java">): Promise<string[]> {
  if (reader === "pyiceberg") return [await installPyIceberg()];
  const python = await installReader(reader);
  return reader === "spark" ? ["env", `ICEBERG_JARS=${await jarsOf("iceberg-spark", SPARK_ARTIFACTS)}`, python] : [python];
}

/** Returns for each filter the number of rows, the number of distinct values in their column `n`, and the sum of that column. */
export async function readTable(
  reader: Reader,
  { catalog = "", table, endpoint = "", token = "" }: TableSource,
  filters: readonly Filter[],
): Promise<number[][]> {
  const output = await run([
    ...(await commandOf(reader)),
    catalog,
    table,
    endpoint,
    token,
    ...filters.map((filter) => JSON.stringify(filter)),
  ]);
  // Spark's JVM prints warnings before it.
  return JSON.parse(output.trimEnd().split("\n").at(-1) ?? "");
}
