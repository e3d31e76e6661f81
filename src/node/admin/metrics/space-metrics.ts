/** The metrics that warn before a disk fills up. */
import type { DiskStats } from "../../../io/disk/disk-account.ts";
import { gauge, labelled, type MetricDefinition } from "./metric.ts";

function diskGauge(name: string, help: string, read: (disk: DiskStats) => number): MetricDefinition {
  return labelled("gauge", name, help, ["path"], ({ core }) =>
    (core?.disks ?? []).map((disk) => ({ labels: { path: disk.path }, value: read(disk) })),
  );
}

export const SPACE_METRICS: readonly MetricDefinition[] = [
  diskGauge("pico_disk_size_bytes", "Size of the file system", (disk) => disk.totalBytes),
  diskGauge("pico_disk_free_bytes", "Free space on the file system, without the node's reserve", (disk) => disk.freeBytes),
  diskGauge("pico_disk_reserve_bytes", "Space that the node holds in a file, for deletes and restarts", (disk) => disk.reserveBytes),
  diskGauge("pico_disk_available_bytes", "Space that new data may still use", (disk) => disk.availableBytes),
  diskGauge("pico_disk_rejecting_appends", "1 while appends are rejected because this disk is full", (disk) =>
    Number(disk.isRejectingAppends),
  ),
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
