"""Reads a stream's exported directory with pyarrow and with DuckDB, from the disk or from the S3 endpoint that is given.

Prints, for each reader, the rows, the distinct bodies and the highest body plus one of every key.
"""
import json
import sys

import duckdb
import pyarrow.dataset
import pyarrow.fs
from fsspec.implementations.arrow import ArrowFSWrapper

location, endpoint, access_key, secret_key = sys.argv[1:]
scheme, path = location.split("://")
database = duckdb.connect(config={"autoinstall_known_extensions": False, "autoload_known_extensions": False})
if scheme == "s3":
    files = pyarrow.fs.S3FileSystem(endpoint_override=endpoint, access_key=access_key, secret_key=secret_key, region="us-east-1")

    # DuckDB's own S3 client is an extension that it would have to download.
    class Bucket(ArrowFSWrapper):
        protocol = "bucket"

        @classmethod
        def _strip_protocol(cls, name):
            return name.removeprefix("bucket://")

    database.register_filesystem(Bucket(files))
    pattern = f"bucket://{path}/date=*/*.parquet"
else:
    files = pyarrow.fs.LocalFileSystem()
    pattern = f"{path}/date=*/*.parquet"

arrow_table = pyarrow.dataset.dataset(path, filesystem=files, partitioning="hive").to_table(columns=["key", "value"])


def count(source):
    query = f"select key, count(*), count(distinct value), max(value::varchar::int) + 1 from {source} group by key"
    return {key: counts for key, *counts in database.execute(query).fetchall()}


print(json.dumps({"pyarrow": count("arrow_table"), "duckdb": count(f"'{pattern}'")}))
