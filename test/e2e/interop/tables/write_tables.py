"""Writes the tables of `import.test.ts` with deltalake and PyIceberg, each into a directory of its name below the first argument."""

import shutil
import sys
from datetime import date, datetime
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
from deltalake import DeltaTable, write_deltalake
from pyiceberg.catalog.sql import SqlCatalog
from pyiceberg.table import Table
from pyiceberg.transforms import BucketTransform, DayTransform
from pyiceberg.types import StringType

ROOT = Path(sys.argv[1])


def users(*ids: int) -> pa.Table:
    return pa.Table.from_pylist([{"id": n, "email": f"{n}@example.org", "region": "eu" if n % 2 else "us west"} for n in ids])


def nested() -> pa.Table:
    return pa.table(
        {
            "id": [1],
            "day": [date(2030, 1, 31)],
            "at": [datetime.fromisoformat("2030-01-31T09:00:00")],
            "address": [{"city": "Oslo", "zip": "0150"}],
            "items": [[{"sku": "a"}]],
            "labels": pa.array([[("tier", "gold")]], pa.map_(pa.string(), pa.string())),
        }
    )


def delta(name: str, *appends: pa.Table, **options: object) -> DeltaTable:
    for rows in appends:
        write_deltalake(ROOT / name, rows, mode="append", **options)
    return DeltaTable(ROOT / name)


def commit_path(name: str, version: int) -> Path:
    return ROOT / name / "_delta_log" / f"{version:020}.json"


def write_delta_tables() -> None:
    delta("delta-plain", users(1, 2), users(3))
    delta("delta-nested", nested())
    delta("delta-partitioned", users(1, 2), users(3), partition_by=["region"])
    delta("delta-null-partition", pa.table({"id": [1, 2], "region": [None, "a/b=c%"]}), partition_by=["region"])
    delta("delta-vectors-enabled", users(1, 2, 3), configuration={"delta.enableDeletionVectors": "true"})
    delta("delta-mapped", users(1, 2, 3), configuration={"delta.columnMapping.mode": "name"})
    delta("delta-deleted", users(1, 2, 3), partition_by=["region"]).delete("id = 1")

    delta("delta-added-column", users(1).drop_columns("email"))
    delta("delta-added-column", users(2, 3), schema_mode="merge")

    table = delta("delta-vacuumed", users(1, 2, 3, 4))
    table.delete("id = 4")
    table.vacuum(retention_hours=0, enforce_retention_duration=False, dry_run=False)

    delta("delta-checkpoint", users(1), users(2), partition_by=["region"]).create_checkpoint()
    delta("delta-checkpoint", users(3))
    for version in (0, 1):
        commit_path("delta-checkpoint", version).unlink()

    delta("delta-log-gap", users(1), users(2), users(3))
    commit_path("delta-log-gap", 1).unlink()

    delta("delta-missing-file", users(1, 2, 3), partition_by=["region"])
    shutil.rmtree(ROOT / "delta-missing-file" / "region=eu")

    delta("lake/delta-without-files", users(1, 2, 3))
    next((ROOT / "lake/delta-without-files").glob("*.parquet")).unlink()
    delta("lake/delta-whole", users(1, 2, 3))

    delta("delta-changed-file", users(1, 2, 3))
    pq.write_table(users(1), next((ROOT / "delta-changed-file").glob("*.parquet")))

    # The second directory is the same table after OPTIMIZE and VACUUM.
    delta("delta-fragmented", users(1, 2), users(3))
    shutil.copytree(ROOT / "delta-fragmented", ROOT / "delta-optimized")
    table = DeltaTable(ROOT / "delta-optimized")
    table.optimize.compact()
    table.vacuum(retention_hours=0, enforce_retention_duration=False, dry_run=False)


def iceberg(catalog: SqlCatalog, name: str, *appends: pa.Table, properties: dict[str, str] | None = None) -> Table:
    schema = (appends[0] if appends else users(1)).schema
    table = catalog.create_table(("test", name), schema, location=(ROOT / name).as_uri(), properties=properties or {})
    for rows in appends:
        table.append(rows)
    return table


def add_file(table: Table, path: Path, rows: pa.Table) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    pq.write_table(rows, path)
    table.add_files([path.as_uri()])


def write_iceberg_tables(catalog: SqlCatalog) -> None:
    iceberg(catalog, "iceberg-plain", users(1, 2), users(3))
    iceberg(catalog, "iceberg-nested", nested())
    iceberg(catalog, "iceberg-empty")
    iceberg(catalog, "iceberg-version-1", users(1, 2, 3), properties={"format-version": "1"})
    iceberg(catalog, "iceberg-zstd", users(1, 2, 3), properties={"write.avro.compression-codec": "zstd"})
    iceberg(catalog, "iceberg-deleted", users(1, 2, 3)).delete("id = 1")

    iceberg(catalog, "iceberg-original", users(1, 2, 3))
    (ROOT / "iceberg-original").rename(ROOT / "iceberg-moved")

    table = iceberg(catalog, "iceberg-partitioned")
    table.update_spec().add_identity("region").commit()
    table.append(users(1, 2, 3))

    table = iceberg(catalog, "iceberg-bucketed")
    table.update_spec().add_field("id", BucketTransform(2), "id_bucket").commit()
    table.append(users(1, 2, 3))

    table = catalog.create_table("test.by_day", nested().schema, location=(ROOT / "iceberg-by-day").as_uri())
    table.update_spec().add_field("at", DayTransform(), "at_day").commit()
    table.append(nested())

    table = iceberg(catalog, "iceberg-added-column", users(1).drop_columns("email"))
    table.update_schema().add_column("email", StringType()).commit()
    table.append(users(2, 3))

    table = iceberg(catalog, "iceberg-dropped-and-renamed", users(1, 2, 3))
    table.update_schema().delete_column("email").commit()
    table.update_schema().rename_column("region", "email").commit()

    table = iceberg(catalog, "iceberg-dropped-and-added", users(1, 2, 3))
    table.update_schema().delete_column("email").commit()
    table.update_schema().add_column("email", StringType()).commit()

    iceberg(catalog, "iceberg-renamed", users(1, 2, 3)).update_schema().rename_column("email", "contact").commit()
    iceberg(catalog, "iceberg-nested-drop", nested()).update_schema().delete_column("address.zip").commit()

    add_file(iceberg(catalog, "iceberg-added-inside", users(1)), ROOT / "iceberg-added-inside/data/added.parquet", users(2, 3))
    add_file(iceberg(catalog, "iceberg-added-outside", users(1)), ROOT / "outside/first.parquet", users(2, 3))
    add_file(iceberg(catalog, "iceberg-only-outside"), ROOT / "outside/second.parquet", users(1, 2, 3))

    table = iceberg(catalog, "iceberg-rolled-back", users(1), users(2))
    table.manage_snapshots().rollback_to_snapshot(table.snapshots()[0].snapshot_id).commit()

    iceberg(catalog, "iceberg-failed-write", users(1))
    pq.write_table(users(2), ROOT / "iceberg-failed-write/data/uncommitted.parquet")

    iceberg(catalog, "iceberg-missing-file", users(1), users(2))
    next((ROOT / "iceberg-missing-file/data").iterdir()).unlink()

    iceberg(catalog, "iceberg-missing-manifest", users(1))
    next((ROOT / "iceberg-missing-manifest/metadata").glob("*-m0.avro")).unlink()

    table = iceberg(catalog, "iceberg-cleaned", users(4))
    replaced = next((ROOT / "iceberg-cleaned/data").iterdir())
    table.overwrite(users(1, 2, 3))
    replaced.unlink()

    iceberg(catalog, "iceberg-recreated", users(1), users(2))
    catalog.drop_table("test.iceberg-recreated")
    print(iceberg(catalog, "iceberg-recreated", users(3)).metadata_location.removeprefix("file://"))


def main() -> None:
    write_delta_tables()
    catalog = SqlCatalog("test", uri=f"sqlite:///{ROOT / 'catalog.db'}", warehouse=ROOT.as_uri())
    catalog.create_namespace("test")
    write_iceberg_tables(catalog)


main()
