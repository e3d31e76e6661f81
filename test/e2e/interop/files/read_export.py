"""Reads an exported directory with pyarrow, validates it, rewrites it to a file, and prints its records with bytes in base64."""
import base64
import json
import sys

import pyarrow.parquet as pq

directory, rewritten = sys.argv[1:]
table = pq.read_table(directory)
table.validate(full=True)
pq.write_table(table, rewritten)


def stored(row, column):
    value = row[column + "_binary"] if row[column] is None else row[column]
    return None if value is None else base64.b64encode(value.encode() if isinstance(value, str) else value).decode()


records = [
    {
        "key": stored(row, "key"),
        "headers": [{"name": header["name"], "value": stored(header, "value")} for header in row["headers"]],
        "body": stored(row, "value"),
    }
    for row in table.drop_columns(["timestamp", "event_time"]).to_pylist()
]
print(json.dumps({"timestampType": str(table.schema.field("timestamp").type), "records": records}))
