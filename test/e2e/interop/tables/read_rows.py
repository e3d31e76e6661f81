"""Prints some columns of each row as text, sorted. It reads a table with PyIceberg and a filter or, without a catalog, a directory with pyarrow."""
import json
import sys

import pyarrow.dataset
from pyiceberg.catalog import load_catalog

catalog, source, columns, row_filter = sys.argv[1:]
if catalog:
    rows = load_catalog("pico", uri=catalog).load_table(source).scan(row_filter).to_arrow()
else:
    rows = pyarrow.dataset.dataset(source, partitioning="hive").to_table()
print(json.dumps(sorted(" ".join(str(row[name]) for name in columns.split(",")) for row in rows.to_pylist())))
