/** The metrics that warn before a disk fills up. */
import { gauge, type MetricDefinition } from "./metric.ts";

export const SPACE_METRICS: readonly MetricDefinition[] = [
  gauge(
    "pico_wal_table_bytes",
    "Size of the WAL's table in Postgres, including deleted rows",
    ({ walTable }) => walTable?.tableBytes ?? null,
  ),
  gauge(
    "pico_wal_table_vacuum_blocked_seconds",
    "How long the oldest transaction in Postgres has kept the deleted rows of the WAL's table from being vacuumed",
    ({ walTable }) => walTable?.vacuumBlockedSeconds ?? null,
  ),
];
