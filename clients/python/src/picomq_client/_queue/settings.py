"""The settings of a queue, and their translation to and from the server's names and units.

`QueueSettings` declares them, and all conversions follow from its fields. `QueueSettingsInput` repeats the names for type checkers,
which cannot derive one type from another. `tests/test_settings.py` compares both with the server's list.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, fields
from typing import Literal, TypedDict

from .._durations import Seconds
from .._json import Document
from .._setting import Setting, translate_rejection

DURATION = {"kind": "duration"}
LIMIT = {"kind": "limit", "is_removable": True}
STREAM = {"kind": "stream"}


@dataclass(frozen=True, kw_only=True)
class QueueSettings:
    """The settings of a queue, which `Queue.create` explains. Times are seconds, and a limit is None if there is none."""

    attempts_max: int | None = field(default=10, metadata=LIMIT)
    backoff: float = field(default=1, metadata=DURATION)
    backoff_max: float = field(default=300, metadata=DURATION)
    lease: float = field(default=30, metadata=DURATION)
    delay: float = field(default=0, metadata=DURATION)
    deduplication: float = field(default=300, metadata=DURATION)
    ordered: bool = False
    fair: bool = False
    concurrency_max: int | None = field(default=None, metadata=LIMIT)
    key_concurrency_max: int | None = field(default=None, metadata=LIMIT)
    rate_max: int | None = field(default=None, metadata=LIMIT)
    rate_period: float = field(default=1, metadata=DURATION)
    key_rate_max: int | None = field(default=None, metadata=LIMIT)
    key_rate_period: float = field(default=1, metadata=DURATION)
    history_max: int = 1000
    keep_finished: float = field(default=86_400, metadata=DURATION)
    output_ttl: float = field(default=86_400, metadata=DURATION)
    hide_errors: bool = True
    source: str = field(default="", metadata=STREAM)
    start: Literal["oldest", "now"] = "oldest"
    trim: bool = True
    dead_letters: str = field(default="", metadata={**STREAM, "is_removable": True})
    finished_jobs: str | None = field(default=None, metadata={**STREAM, "is_removable": True})
    paused: bool = False
    protected: bool = False
    labels: dict[str, str] = field(default_factory=dict, hash=False)


class QueueSettingsInput(TypedDict, total=False):
    """The keyword arguments of `Queue.create`, `Queue.ensure` and `Queue.update_settings`."""

    attempts_max: int | float | None
    backoff: Seconds | None
    backoff_max: Seconds | None
    lease: Seconds | None
    delay: Seconds | None
    deduplication: Seconds | None
    ordered: bool | None
    fair: bool | None
    concurrency_max: int | float | None
    key_concurrency_max: int | float | None
    rate_max: int | float | None
    rate_period: Seconds | None
    key_rate_max: int | float | None
    key_rate_period: Seconds | None
    history_max: int | None
    keep_finished: Seconds | None
    output_ttl: Seconds | None
    hide_errors: bool | None
    source: str | None
    start: Literal["oldest", "now"] | None
    trim: bool | None
    dead_letters: str | None
    finished_jobs: str | None
    paused: bool | None
    protected: bool | None
    labels: Mapping[str, str | None] | None


SETTINGS = {each.name: Setting(each.name, **each.metadata) for each in fields(QueueSettings)}
BY_SERVER_NAME = {setting.server_name: setting for setting in SETTINGS.values()}


def encode_settings(given: Mapping[str, object], *, none_removes: bool) -> Document:
    """Returns the body of a request. It leaves out a setting that is None, unless that is to remove it."""
    document = {}
    for name, value in given.items():
        setting = SETTINGS.get(name)
        if setting is None:
            raise TypeError(f"a queue has no setting {name!r}; pass any of {', '.join(SETTINGS)}")
        if value is None and none_removes and name == "attempts_max":
            raise ValueError("attempts_max is None; leave it out to keep the limit, or pass math.inf for endless retries")
        if value is not None or (none_removes and setting.is_removable):
            document[setting.server_name] = setting.encode(value)
    return document


def read_settings(status: Document) -> QueueSettings:
    # A server of release 0.11.0 keeps no finished jobs, and lacks that setting.
    status = {"keepFinishedMs": 0, **status}
    return QueueSettings(**{setting.name: setting.decode(status[name]) for name, setting in BY_SERVER_NAME.items()})


def in_python_terms(message: str) -> str:
    """Rewrites the server's rejection of a setting with this package's names and units."""
    message = message.replace("allow a change (?update=true, ensure or --update)", "call ensure to change it")
    return translate_rejection(message, SETTINGS.values())
