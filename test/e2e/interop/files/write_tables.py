"""Writes Parquet files with pyarrow into a directory: one with many types, and one table in many encodings with its rows as JSON Lines."""
import json
import os
import random
import sys
from decimal import Decimal

import pyarrow as pa
import pyarrow.parquet as pq

os.chdir(sys.argv[1])

types = {
    "int64": (-(2**63), pa.int64()),
    "uint64": (2**64 - 1, pa.uint64()),
    "uint32": (2**32 - 1, pa.uint32()),
    "int8": (-8, pa.int8()),
    "float": (0.1, pa.float32()),
    "nan": (float("nan"), pa.float64()),
    "decimal": (Decimal("-12345678901234567890.012345678"), pa.decimal128(38, 9)),
    "small": (Decimal("0.05"), pa.decimal128(4, 2)),
    "utc": (1896080400123456789, pa.timestamp("ns", "UTC")),
    "local": (-1, pa.timestamp("us")),
    "date": (21945, pa.date32()),
    "time": (32400500, pa.time32("ms")),
    "binary": (b"\xff\x00", pa.binary()),
    "category": ("é", pa.dictionary(pa.int32(), pa.string())),
    "map": ([(1, "a"), (2, None)], pa.map_(pa.int32(), pa.string())),
    "nothing": (None, pa.null()),
}
table = pa.table({name: pa.array([value, None], type) for name, (value, type) in types.items()})
pq.write_table(table, "types.parquet")
pq.write_table(table.select(["utc"]), "int96.parquet", use_deprecated_int96_timestamps=True)

random.seed(1)


def maybe(value):
    return None if random.random() < 0.2 else value


def some(make):
    return maybe([make() for _ in range(random.randrange(4))])


rows = [
    {
        "id": number,
        "flag": maybe(number % 3 == 0),
        "text": maybe("x" * 6000 if number % 500 == 0 else f"t{random.randrange(900)}"),
        "grid": some(lambda: some(lambda: maybe(random.randrange(9)))),
        "user": maybe({"name": maybe("n"), "orders": some(lambda: maybe({"id": number, "tags": some(lambda: "a")}))}),
    }
    for number in range(3000)
]
with open("nested.jsonl", "w") as file:
    file.writelines(json.dumps(row, separators=(",", ":")) + "\n" for row in rows)
table = pa.Table.from_pylist(rows)
small = {"data_page_size": 500, "write_batch_size": 50, "row_group_size": 1100}
delta = {"id": "DELTA_BINARY_PACKED", "text": "DELTA_BYTE_ARRAY"}
for name, options in {
    "default": {},
    "zstd-v2": {"compression": "zstd", "data_page_version": "2.0", **small},
    "gzip-delta": {"compression": "gzip", "use_dictionary": False, "column_encoding": delta, **small},
    "brotli-full-dictionary": {"compression": "brotli", "dictionary_pagesize_limit": 1000, **small},
    "checksums": {"compression": "none", "write_page_checksum": True, **small},
    "lz4": {"compression": "lz4", **small},
}.items():
    pq.write_table(table, f"nested-{name}.parquet", **options)
