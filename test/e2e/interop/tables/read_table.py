"""Reads a table with PyIceberg, DuckDB or Spark. The arguments and the output are those of `readers.ts`."""
import importlib
import json
import os
import pathlib
import sys

reader, catalog, table, endpoint, token, *filters = sys.argv[1:]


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


def with_spark():
    from pyspark.sql import SparkSession

    properties = {"type": "rest", "uri": catalog} if catalog else {"type": "hadoop", "warehouse": table}
    if endpoint:
        properties |= {"s3.endpoint": endpoint, "s3.path-style-access": "true"}
    if token:
        properties["token"] = token
    options = {f"spark.sql.catalog.pico.{name}": value for name, value in properties.items()} | {
        "spark.sql.catalog.pico": "org.apache.iceberg.spark.SparkCatalog",
        "spark.driver.extraClassPath": f"{os.environ['ICEBERG_JARS']}/*",
        "spark.driver.extraJavaOptions": "-XX:+UseSerialGC -XX:TieredStopAtLevel=1",
        "spark.sql.ansi.doubleQuotedIdentifiers": "true",
        "spark.ui.enabled": "false",
    }
    os.environ["SPARK_LOCAL_IP"] = "127.0.0.1"
    spark = SparkSession.builder.master("local[1]").config(map=options).getOrCreate()
    rows = spark.table(f"pico.{table}") if catalog else spark.read.format("iceberg").load(table)
    # Spark has a vectorized reader for flat columns, and another for queries with a list.
    flat = rows.drop("headers")
    assert sorted(flat.collect(), key=lambda row: row.n) == [
        tuple(row[name] for name in flat.columns) for row in sorted(rows.collect(), key=lambda row: row.n)
    ]
    return lambda condition: [row.n for row in rows.where(condition).select("n").collect()]


def condition_of(text):
    column, operator, value = json.loads(text)
    literal = f"'{value}'" if isinstance(value, str) else json.dumps(value)
    return f'"{column}" is null' if value is None else f'"{column}" {operator} {literal}'


read = {"pyiceberg": with_pyiceberg, "duckdb": with_duckdb, "spark": with_spark}[reader]()
print(json.dumps([[len(values), len(set(values)), sum(values)] for values in map(read, map(condition_of, filters))]))
