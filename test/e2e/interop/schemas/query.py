"""Runs the SQL in its argument in DuckDB, and prints the rows as JSON, with each value as text."""
import importlib
import json
import pathlib
import sys

import duckdb


def connect():
    database = duckdb.connect(config={"autoinstall_known_extensions": False})
    for name in ["avro", "httpfs", "iceberg"]:
        package = pathlib.Path(importlib.import_module(f"duckdb_extension_{name}").__file__).parent
        database.load_extension(str(next(package.rglob("*.duckdb_extension"))))
    database.sql("set timezone = 'UTC'")
    return database


if __name__ == "__main__":
    print(json.dumps(connect().sql(sys.argv[1]).select("columns(*)::varchar").fetchall()))
