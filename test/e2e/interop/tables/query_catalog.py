"""Runs its argument in DuckDB with the Iceberg extension, and prints the rows of the last statement as JSON objects."""
import importlib
import json
import pathlib
import sys

import duckdb

database = duckdb.connect(config={"autoinstall_known_extensions": False})
# DuckDB would otherwise download them.
for name in ["avro", "httpfs", "iceberg"]:
    package = pathlib.Path(importlib.import_module(f"duckdb_extension_{name}").__file__).parent
    database.load_extension(str(next(package.rglob("*.duckdb_extension"))))
result = database.execute(sys.argv[1])
names = [column[0] for column in result.description]
print(json.dumps([dict(zip(names, row, strict=True)) for row in result.fetchall()], default=str))
