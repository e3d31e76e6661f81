"""Writes random records with confluent-kafka's serializers, and compares their table in DuckDB and PyIceberg with what they decode to.

Arguments: the Kafka address, the Pico URL, the registry's URL, "fake" or "real" for its kind, the number of seeds, and the pico command.
"""
import base64
import datetime as dt
import decimal
import functools
import json
import pathlib
import random
import struct
import subprocess
import sys
import time
import urllib.request
import uuid

sys.dont_write_bytecode = True
import query
import random_schemas
from confluent_kafka import Producer
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from pyiceberg.catalog import load_catalog
from pyiceberg.expressions import EqualTo

kafka, url, registry_url, registry_kind, seeds, *program = sys.argv[1:]
decimal.getcontext().prec = 100


class TextClient(SchemaRegistryClient):
    """A real registry turns a compiled Protobuf schema back into text. The fake one cannot, so it is sent the text."""

    def register_schema_full_response(self, subject, schema, *args, **options):
        if schema.schema_type == "PROTOBUF":
            name = FileDescriptorProto.FromString(base64.b64decode(schema.schema_str)).name
            schema = Schema(pathlib.Path(random_schemas.PROTO_DIRECTORY.name, name).read_text(), "PROTOBUF", schema.references)
        return super().register_schema_full_response(subject, schema, *args, **options)


def pico(*words):
    subprocess.run([*program, *words, "--endpoint", url], check=True, stdout=subprocess.DEVNULL)


def as_written(number):
    """The libraries widen a float of 32 bits. No random double fits into one, except for 0 and 1."""
    narrow = lambda value: struct.unpack("f", struct.pack("f", value))[0]
    candidates = (float(decimal.Context(digits, decimal.ROUND_HALF_UP).create_decimal(number)) for digits in range(1, 10))
    return next((short for short in candidates if narrow(short) == number), number)


def is_same_json(found, expected):
    if isinstance(expected, float):
        return float(found) == as_written(expected)
    if isinstance(expected, dict):
        return found.keys() == expected.keys() and all(is_same_json(found[key], expected[key]) for key in expected)
    if isinstance(expected, list):
        return len(found) == len(expected) and all(map(is_same_json, found, expected))
    if isinstance(expected, (dt.date, dt.time)):
        return type(expected).fromisoformat(found) == expected
    return {bytes: base64.b64decode, uuid.UUID: uuid.UUID}.get(type(expected), lambda same: same)(found) == expected


def is_same_cell(found, expected):
    """Only the values that have no column type may be text."""
    if isinstance(expected, (dict, list)):
        return is_same_json(json.loads(found, parse_float=decimal.Decimal), expected)
    return is_same_json(found, expected) if isinstance(expected, (bytes, float, uuid.UUID, dt.time)) else found == expected


def compare(topic, bodies, records):
    while "backfill" in (config := json.load(urllib.request.urlopen(f"{url}/_streams/{topic}")))["filesStatus"]:
        time.sleep(0.2)
    assert not any(config["filesStatus"]["misfits"].values()), config
    type_columns = [column for column in config["columns"] if column["path"].endswith("@type")]
    config["columns"] = [column for column in config["columns"] if column not in type_columns]
    assert {column["path"].split(".")[0] for column in config["columns"]} == {name for record in records for name in record}
    table = load_catalog("pico", uri=f"{url}/_sys/iceberg").load_table(f"default.{topic}")
    assert all(entry["readable_metrics"]["value"]["column_size"] > 0 for entry in table.inspect.entries().to_pylist())
    results = [result.sort_by("seq").to_pylist() for result in [table.scan().to_arrow(), duckdb.sql(f"from pico.default.{topic}").to_arrow_table()]]
    for rows in results:
        assert [row["value_binary"] for row in rows] == bodies
    # Each random message has the oneof `choice`, of `left` and `right`.
    for column in (column for column in type_columns if column["path"] == "choice.@type"):
        chosen = [next((name for name in ["left", "right"] if record[name] is not None), None) for record in records]
        assert all([row[column["name"]] for row in rows] == chosen for rows in results), (topic, column)
    for column in [{"name": "value", "type": "json", "path": ""}, *config["columns"]]:
        name, path = column["name"], column["path"].split(".") if column["path"] else []
        expected = [functools.reduce(lambda value, key: (value or {}).get(key), path, record) for record in records]
        for rows in results:
            for row, value in zip(rows, expected):
                assert is_same_cell(row[name], value), (topic, column, row[name], value)
        present = [row[name] for row in results[0] if row[name] is not None]
        # A bound that is off by one digit would make an engine skip the file.
        for bound in [min(present), max(present)] if present and column["type"].startswith(("decimal", "date", "timestamp_ntz")) else []:
            assert len(table.scan(EqualTo(name, bound), ("seq",)).to_arrow()) == present.count(bound), (topic, column)
            assert duckdb.sql(f"select count(*) from pico.default.{topic} where \"{name}\" = '{bound}'").fetchall()[0][0] == present.count(bound)
    return len(records) * len(config["columns"])


registry = (TextClient if registry_kind == "fake" else SchemaRegistryClient)({"url": registry_url})
producer = Producer({"bootstrap.servers": kafka, "enable.idempotence": True})
duckdb = query.connect()
duckdb.sql(f"attach '' as pico (type iceberg, endpoint '{url}/_sys/iceberg', authorization_type 'none')")
cell_count = 0
for seed in range(int(seeds)):
    for kind in [random_schemas.avro, random_schemas.protobuf, random_schemas.json_schema]:
        topic, bodies, records = f"{kind.__name__}_{seed}", [], []
        has_header = seed % 3 == 1 and registry_kind == "fake"
        config = {"schema.id.serializer": header_schema_id_serializer} if has_header else {}
        for serializer, record, decode in kind(random.Random(seed), topic, registry, config):
            context = SerializationContext(topic, MessageField.VALUE, [])
            bodies.append(serializer(record, context))
            records.append(decode(bodies[-1][0 if has_header else 5 :]))
            producer.produce(topic, bodies[-1], headers=context.headers)
        assert producer.flush(120) == 0
        flush = lambda: urllib.request.urlopen(f"{url}/_streams/{topic}?flush", b"").close()
        # Every other table has its rows first, and gets its columns from a backfill.
        if seed % 2 == 1:
            pico("topic", "set", f"/{topic}", "--files", "iceberg")
            flush()
        pico("topic", "set", f"/{topic}", "--value-format", "registry", "--columns", "auto", "--backfill" if seed % 2 == 1 else "--files=iceberg")
        flush()
        cell_count += compare(topic, bodies, records)

# A transaction sees a table as it was at its start, even if it first reads it after a commit.
duckdb.sql("begin; select count(*) from pico.default.avro_0").fetchall()
producer.produce(topic, None)
producer.flush(120)
flush()
assert duckdb.sql(f"select count(*) from pico.default.{topic}").fetchall() == [(len(records),)]
print(cell_count)
