"""Prints what pyarrow and DuckDB find in a Parquet file, and where its statistics disagree with its values."""
import decimal
import hashlib
import json
import struct
import sys

import duckdb
import pyarrow
import pyarrow.parquet

TEXT_BOUND_BYTES = 16
path = sys.argv[1]
decimal.getcontext().prec = 50
file = pyarrow.parquet.ParquetFile(path)


def plain(column):
    """Times become integers, because Python's do not reach as far. Strings become their bytes."""
    column = column.combine_chunks()
    if isinstance(column, pyarrow.ExtensionArray):
        column = column.storage
    if pyarrow.types.is_timestamp(column.type):
        column = column.cast(pyarrow.int64())
    elif pyarrow.types.is_date(column.type):
        column = column.cast(pyarrow.int32())
    return [value.encode() if isinstance(value, str) else value for value in column.to_pylist()]


def printed(value):
    if value is None or isinstance(value, bool):
        return value
    if isinstance(value, list):
        return [[printed(field) for field in item.values()] for item in value]
    if isinstance(value, str):
        return printed(value.encode())
    if isinstance(value, bytes):
        return value.hex() if len(value) <= 100 else hashlib.sha256(value).hexdigest()
    if isinstance(value, float):
        return struct.pack("<d", value).hex()
    if isinstance(value, decimal.Decimal):
        return str(int(value.scaleb(-value.as_tuple().exponent)))
    return str(value)


def columns_of(table):
    return {name: [printed(value) for value in plain(table[name])] for name in table.column_names}


def are_right(statistics, values):
    present = [value for value in values if value is not None]
    if statistics.null_count != len(values) - len(present) or statistics.has_min_max != bool(present):
        return False
    if not present:
        return True
    least, greatest = min(present), max(present)
    is_decimal = isinstance(least, decimal.Decimal)
    lower, upper = (statistics.min, statistics.max) if is_decimal else (statistics.min_raw, statistics.max_raw)
    if not isinstance(least, bytes):
        return (lower, upper) == (least, greatest)
    # This raises if a bound was cut inside a character.
    lower.decode(), upper.decode()
    is_lower_right = lower == least if len(least) <= TEXT_BOUND_BYTES else least.startswith(lower) and len(lower) <= TEXT_BOUND_BYTES
    return is_lower_right and (upper == greatest if len(greatest) <= TEXT_BOUND_BYTES else upper >= greatest)


database = duckdb.connect(config={"autoinstall_known_extensions": False, "threads": 1})
database.execute(f"create view file as from '{path}'; create table copied as from file")
wrong_statistics, with_statistics, with_dictionary = [], set(), set()
for index in range(file.num_row_groups):
    group, table = file.metadata.row_group(index), file.read_row_group(index)
    for chunk in map(group.column, range(group.num_columns)):
        name = chunk.path_in_schema
        if chunk.has_dictionary_page:
            with_dictionary.add(name)
        if chunk.is_stats_set:
            with_statistics.add(name)
            if not are_right(chunk.statistics, plain(table[name])):
                wrong_statistics.append(f"{name} in row group {index}")

# A constant in a condition lets DuckDB skip row groups by their bounds, so wrong bounds would lose rows.
lost_rows = []
for name in sorted(with_statistics - {"event_time"}):
    counts = f"select {name}::varchar, count(*) from copied where seq < 100 and {name} is not null group by {name} order by {name}"
    for text, count in database.execute(counts).fetchall():
        literal = "'" + text.replace("'", "''") + "'"
        if database.execute(f"select count(*) from file where seq < 100 and {name} = {literal}").fetchone()[0] != count:
            lost_rows.append(f"{name} = {text[:40]}")

ids = f"select field_id from parquet_schema('{path}') where field_id is not null"
print(json.dumps({
    "pyarrow": columns_of(file.read()),
    "duckdb": columns_of(database.execute("from file order by seq").to_arrow_table()),
    "arrowTypes": {field.name: f"{field.metadata[b'PARQUET:field_id'].decode()} {field.type}" for field in file.schema_arrow},
    "duckdbTypes": {name: kind for name, kind, *_ in database.execute("describe file").fetchall()},
    "fieldIds": [field_id for (field_id,) in database.execute(ids).fetchall()],
    "rowGroupCount": file.num_row_groups,
    "withStatistics": sorted(with_statistics),
    "withDictionary": sorted(with_dictionary),
    "wrongStatistics": wrong_statistics,
    "lostRows": lost_rows,
}))
