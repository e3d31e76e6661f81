"""Reads a table with PyIceberg or DuckDB. The arguments and the output are those of `readers.ts`."""
import importlib
import json
import os
import pathlib
import sys

reader, catalog, table, endpoint, *filters = sys.argv[1:]
token = os.environ.get("CATALOG_TOKEN")


def with_pyiceberg():
    from pyiceberg.catalog import load_catalog
    from pyiceberg.table import StaticTable

    properties = {"s3.endpoint": endpoint, "s3.region": "us-east-1"} if endpoint else {}
    if catalog:
        loaded = load_catalog("pico", uri=catalog, **properties, **({"token": token} if token else {})).load_table(table)
    else:
        loaded = StaticTable.from_metadata(table, properties)
    return lambda condition: loaded.scan(row_filter=condition).to_arrow()["n"].to_pylist()


def with_duckdb():
    import duckdb

    database = duckdb.connect(config={"autoinstall_known_extensions": False})
    # DuckDB would otherwise download them.
    for name in ["avro", "httpfs", "iceberg"]:
        package = pathlib.Path(importlib.import_module(f"duckdb_extension_{name}").__file__).parent
        database.load_extension(str(next(package.rglob("*.duckdb_extension"))))
    if endpoint:
        keys = f"key_id '{os.environ['AWS_ACCESS_KEY_ID']}', secret '{os.environ['AWS_SECRET_ACCESS_KEY']}'"
        database.sql(f"create secret (type s3, {keys}, endpoint '{endpoint.removeprefix('http://')}', url_style 'path', use_ssl false)")
    if catalog:
        authorization = f"token '{token}'" if token else "authorization_type 'none'"
        database.sql(f"attach '' as pico (type iceberg, endpoint '{catalog}', {authorization})")
    source = f"pico.{table}" if catalog else f"iceberg_scan('{table}')"
    return lambda condition: [n for _, n in database.sql(f"select value, n from {source} where {condition}").fetchall()]


def condition_of(text):
    column, operator, value = json.loads(text)
    literal = f"'{value}'" if isinstance(value, str) else json.dumps(value)
    return f'"{column}" is null' if value is None else f'"{column}" {operator} {literal}'


read = {"pyiceberg": with_pyiceberg, "duckdb": with_duckdb}[reader]()
print(json.dumps([[len(values), len(set(values)), sum(values)] for values in map(read, map(condition_of, filters))]))
