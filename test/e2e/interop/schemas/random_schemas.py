"""Random schemas and records. Each kind yields a serializer, a record, and a function that decodes its bytes to plain values."""
import datetime as dt
import decimal
import importlib
import io
import json
import pathlib
import sys
import tempfile
import uuid

import fastavro
import grpc_tools.protoc
from confluent_kafka.schema_registry import Schema, SchemaReference
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from google.protobuf.timestamp import from_microseconds

RECORDS = 20
PROTO_DIRECTORY = tempfile.TemporaryDirectory()
sys.path.append(PROTO_DIRECTORY.name)


def integer(rng, bits, is_signed=True):
    low, high = (-(2 ** (bits - 1)), 2 ** (bits - 1) - 1) if is_signed else (0, 2**bits - 1)
    return rng.choice([low, high, 0, rng.randint(low, high), rng.randint(low, high) >> rng.randrange(bits)])


def text(rng):
    return "".join(rng.choices('a7 "\\\n\0é\ufeff\U0001f600', k=rng.randrange(6)))


def real(rng):
    return rng.choice([0.0, 1.0, rng.uniform(-1, 1) * 10 ** rng.randint(-30, 30)])


def moment(rng, zone=dt.timezone.utc):
    return dt.datetime(rng.choice([2, 1969, 2030, 9998]), 1, 1, tzinfo=zone) + dt.timedelta(microseconds=rng.randrange(3 * 10**13))


def avro_type(rng, depth):
    """Returns a type, and a function that makes a value of it."""
    name = f"T{rng.getrandbits(40)}"
    kind = rng.randrange(10) if depth < 4 else None
    if kind == 0:
        return avro_record(name, {f"f{at}": avro_type(rng, depth + 1) for at in range(rng.randint(1, 3))})
    if kind in (1, 2, 3):
        item, make = avro_type(rng, depth + 1)
        if kind == 1:
            return {"type": "map", "values": item}, lambda: {text(rng): make() for _ in range(rng.randrange(3))}
        if kind == 2 or isinstance(item, list):
            return {"type": "array", "items": item}, lambda: [make() for _ in range(rng.randrange(3))]
        return rng.sample(["null", item], 2), lambda: rng.choice([None, make()])
    precision = rng.randint(1, 38)
    digits = {"logicalType": "decimal", "precision": precision, "scale": rng.randint(0, precision)}
    make_decimal = lambda: decimal.Decimal(f"{rng.randint(1 - 10**precision, 10**precision - 1)}e-{digits['scale']}")
    return rng.choice([
        ("boolean", lambda: rng.random() < 0.5),
        ("int", lambda: integer(rng, 32)),
        ("long", lambda: integer(rng, 64)),
        (rng.choice(["float", "double"]), lambda: real(rng)),
        ("string", lambda: text(rng)),
        ("bytes", lambda: rng.randbytes(rng.randrange(5))),
        ({"type": "enum", "name": name, "symbols": ["A", "B"]}, lambda: rng.choice("AB")),
        ({"type": "bytes", **digits}, make_decimal),
        ({"type": "fixed", "name": name, "size": 16, **digits}, make_decimal),
        ({"type": "string", "logicalType": "uuid"}, lambda: uuid.UUID(int=rng.getrandbits(128))),
        ({"type": "int", "logicalType": "date"}, lambda: moment(rng).date()),
        ({"type": "long", "logicalType": "time-micros"}, lambda: moment(rng).time()),
        ({"type": "long", "logicalType": rng.choice(["timestamp-millis", "timestamp-micros"])}, lambda: moment(rng)),
        ({"type": "long", "logicalType": "local-timestamp-micros"}, lambda: moment(rng, None)),
    ])


def avro_record(name, fields):
    schema = {"type": "record", "name": name, "fields": [{"name": field, "type": type} for field, (type, _) in fields.items()]}
    return schema, lambda: {field: make() for field, (_, make) in fields.items()}


def avro(rng, topic, registry, config):
    shared, make_shared = avro_record("other.Shared", {"f0": avro_type(rng, 2)})
    registry.register_schema(f"{topic}-shared", Schema(json.dumps(shared), "AVRO"))
    fields = [(f"f{at}", avro_type(rng, 1)) for at in range(30)]
    # The second version drops some fields, and adds others.
    for version in [dict(fields[:25]), dict(fields[5:])]:
        schema, make = avro_record("shop.Row", version | {"shared": ("other.Shared", make_shared)})
        whole = fastavro.parse_schema(avro_record("shop.Row", version | {"shared": (shared, None)})[0])
        references = [SchemaReference("other.Shared", f"{topic}-shared", 1)]
        serializer = AvroSerializer(registry, Schema(json.dumps(schema), "AVRO", references), conf=config)
        for _ in range(RECORDS):
            yield serializer, make(), lambda body: fastavro.schemaless_reader(io.BytesIO(body), whole)


PROTO_KEYS = ["string", "bool", *(f"{name}{bits}" for name in ["int", "uint", "sint", "fixed", "sfixed"] for bits in [32, 64])]
PROTO_TYPES = [*PROTO_KEYS, "float", "double", "bytes", "State", "google.protobuf.Timestamp", "google.protobuf.Int64Value"]


def proto_fields(rng, count, types):
    """Each has a random type, and the last two are a oneof."""
    forms = lambda type: [type, type, f"optional {type}", f"repeated {type}", f"map<{rng.choice(PROTO_KEYS)}, {type}>"]
    plain = " ".join(f"{rng.choice(forms(rng.choice(types)))} f_{at} = {at * at + 3};" for at in range(count))
    return f"{plain} oneof choice {{ {rng.choice(types)} left = 1; {rng.choice(types)} right = 2; }}"


def proto_value(rng, field):
    if field.message_type:
        if field.message_type.name == "Timestamp":
            return from_microseconds((moment(rng, None) - dt.datetime(1970, 1, 1)) // dt.timedelta(microseconds=1))
        return proto_message(rng, field.message_type)
    if field.cpp_type == field.CPPTYPE_STRING:
        return text(rng) if field.type == field.TYPE_STRING else rng.randbytes(rng.randrange(5))
    return {
        field.CPPTYPE_INT32: integer(rng, 32), field.CPPTYPE_UINT32: integer(rng, 32, False),
        field.CPPTYPE_INT64: integer(rng, 64), field.CPPTYPE_UINT64: integer(rng, 64, False),
        field.CPPTYPE_BOOL: rng.random() < 0.5, field.CPPTYPE_ENUM: rng.choice([0, 1, -1]),
    }.get(field.cpp_type, real(rng))


def entry_of(field):
    return field.message_type.fields if field.message_type and field.message_type.GetOptions().map_entry else None


def proto_message(rng, descriptor):
    def make(field):
        if entry := entry_of(field):
            return {proto_value(rng, entry[0]): proto_value(rng, entry[1]) for _ in range(2)}
        return [proto_value(rng, field) for _ in range(2)] if field.is_repeated else proto_value(rng, field)

    return descriptor._concrete_class(**{field.name: make(field) for field in descriptor.fields if rng.random() < 0.7})


def plain(message):
    def item(field, value):
        return plain(value) if field.message_type else field.enum_type.values_by_number[value].name if field.enum_type else value

    def member(field, value):
        if entry := entry_of(field):
            return {key if isinstance(key, str) else json.dumps(key): item(entry[1], value[key]) for key in value}
        if field.is_repeated:
            return [item(field, each) for each in value]
        return None if field.has_presence and not message.HasField(field.name) else item(field, value)

    if message.DESCRIPTOR.name == "Timestamp":
        return message.ToDatetime(dt.timezone.utc)
    members = {field.name: member(field, getattr(message, field.name)) for field in message.DESCRIPTOR.fields}
    return members["value"] if message.DESCRIPTOR.name == "Int64Value" else members


def protobuf(rng, topic, registry, config):
    head = f'syntax = "proto3"; package {topic}; import "google/protobuf/timestamp.proto"; import "google/protobuf/wrappers.proto";'
    row = f"message Row {{ {proto_fields(rng, 30, [*PROTO_TYPES, 'Shared', 'Shared'])} }}"
    files = {
        f"{topic}_shared.proto": f"{head} enum State {{ NEW = 0; PAID = 1; LOST = -1; }} message Shared {{ {proto_fields(rng, 3, PROTO_TYPES)} }}",
        f"{topic}.proto": f'{head} import "{topic}_shared.proto"; {row} message Outer {{ {row} }}',
    }
    for name, source in files.items():
        pathlib.Path(PROTO_DIRECTORY.name, name).write_text(source)
    built_in = pathlib.Path(grpc_tools.__file__).parent / "_proto"
    assert grpc_tools.protoc.main(["", f"-I{PROTO_DIRECTORY.name}", f"-I{built_in}", f"--python_out={PROTO_DIRECTORY.name}", *files]) == 0
    importlib.invalidate_caches()
    module = importlib.import_module(f"{topic}_pb2")
    for type in [module.Row, module.Outer.Row]:
        serializer = ProtobufSerializer(type, registry, config)
        for _ in range(RECORDS):
            message = proto_message(rng, type.DESCRIPTOR)
            yield serializer, message, lambda body: plain(type.FromString(body[len(body) - message.ByteSize() :]))


def json_schema(rng, topic, registry, config):
    makers = {"integer": lambda: integer(rng, 64), "number": lambda: real(rng), "string": lambda: text(rng), "array": lambda: [text(rng)]}
    types = {f"f{at}": rng.choice(list(makers)) for at in range(8)}
    schema = {"title": "Row", "type": "object", "properties": {name: {"type": [type, "null"]} for name, type in types.items()}}
    serializer = JSONSerializer(json.dumps(schema), registry, conf=config)
    for _ in range(RECORDS):
        yield serializer, {name: rng.choice([None, makers[type]()]) for name, type in types.items()}, json.loads
