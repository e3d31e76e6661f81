"""The settings of a stream or topic.

`StreamSettings` declares them, and all conversions follow from its fields. `StreamSettingsInput` repeats the names for type checkers.
`tests/test_topics.py` compares both with the server's list.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, fields
from typing import Literal, TypedDict

from .._durations import Seconds
from .._errors import PicoError
from .._http.messages import JSON_HEADERS, Request, Response
from .._http.transport import Transport
from .._json import Document, encode_json
from .._paths import stream_path
from .._setting import Setting, translate_rejection

DURATION = {"kind": "duration"}


@dataclass(frozen=True, kw_only=True)
class StreamSettings:
    """The settings of a stream or topic, which the manual explains under the server's names, such as `retentionMs`.

    Times are seconds. A setting is None if it has no limit, or if this kind of stream does not have it. So `partitions` is 1 for a plain
    stream and None for an elastic topic, which alone has the settings from `min_segments` to `merge_after`.
    """

    content_type: str
    partitions: int | None
    retention: float | None = field(metadata=DURATION)
    retention_bytes: int | None
    compact: bool
    tombstone_retention: float = field(metadata=DURATION)
    compact_min_lag: float = field(metadata=DURATION)
    compact_max_lag: float | None = field(metadata=DURATION)
    compact_dirty_ratio: float
    compact_retention: Literal["apply", "ignore"] | None
    kafka_max_message_bytes: int
    kafka_timestamp_type: Literal["CreateTime", "LogAppendTime"]
    kafka_timestamp_ahead: float = field(metadata=DURATION)
    value_format: Literal["registry"] | None
    key_format: Literal["registry"] | None
    schema_context: str | None
    avro_bytes: Literal["raw", "prefixed"] | None
    protected: bool
    min_segments: int | None
    max_segments: int | None
    split_records_per_sec: int | None
    split_bytes_per_sec: int | None
    split_after: float | None = field(metadata=DURATION)
    merge_after: float | None = field(metadata=DURATION)
    files: Literal["parquet", "jsonl", "iceberg"] | None
    files_interval: float | None = field(metadata=DURATION)
    table_retention_days: int | None


class CreateSettings(TypedDict, total=False):
    """The settings that a stream can have from its start."""

    retention: Seconds | None
    retention_bytes: int | None
    compact: bool | None
    value_format: Literal["registry"] | None
    key_format: Literal["registry"] | None
    protected: bool | None


class StreamSettingsInput(CreateSettings, total=False):
    """The keyword arguments of `Stream.update_settings`."""

    content_type: str
    partitions: int
    tombstone_retention: Seconds | None
    compact_min_lag: Seconds | None
    compact_max_lag: Seconds | None
    compact_dirty_ratio: float | None
    compact_retention: Literal["apply", "ignore"] | None
    kafka_max_message_bytes: int | None
    kafka_timestamp_type: Literal["CreateTime", "LogAppendTime"] | None
    kafka_timestamp_ahead: Seconds | None
    schema_context: str | None
    avro_bytes: Literal["raw", "prefixed"] | None
    min_segments: int
    max_segments: int
    split_records_per_sec: int | None
    split_bytes_per_sec: int | None
    split_after: Seconds | None
    merge_after: Seconds | None
    files: Literal["parquet", "jsonl", "iceberg"] | None
    files_interval: Seconds | None
    table_retention_days: int | None


SETTINGS = {each.name: Setting(each.name, **each.metadata) for each in fields(StreamSettings)}


def get_settings(transport: Transport, name: str) -> StreamSettings:
    return transport.call(Request("GET", _settings_path(name)), _read_settings)


def update_settings(transport: Transport, name: str, changes: Mapping[str, object]) -> StreamSettings:
    document: Document = {}
    for setting_name, value in changes.items():
        setting = SETTINGS.get(setting_name)
        if setting is None:
            raise TypeError(f"a stream has no setting {setting_name!r}; pass any of {', '.join(SETTINGS)}")
        document[setting.server_name] = setting.encode(value)
    try:
        return transport.call(Request("PATCH", _settings_path(name), encode_json(document), JSON_HEADERS), _read_settings)
    except PicoError as error:
        if error.code == "bad_request":
            error.args = (translate_rejection(error.args[0], SETTINGS.values()),)
        raise


def _settings_path(name: str) -> str:
    return f"/_streams{stream_path(name)}"


def _read_settings(response: Response) -> StreamSettings:
    document = response.document("contentType", "partitions")
    return StreamSettings(**{name: setting.decode(document.get(setting.server_name)) for name, setting in SETTINGS.items()})
