"""Translates a setting of a queue or a stream to and from the server's name and unit."""

from __future__ import annotations

import math
import re
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, Literal

from ._durations import checked_seconds, to_milliseconds
from ._paths import stream_name

#: A word of a message. Quoted text and paths are the user's own, so each counts as one word, which is no setting's name.
WORD = re.compile(r'"(?:[^"\\]|\\.)*"|/\S+|\w+')


@dataclass(frozen=True)
class Setting:
    name: str
    kind: Literal["duration", "limit", "stream", "plain"] = "plain"
    #: Whether the server takes null for it.
    is_removable: bool = False

    @property
    def server_name(self) -> str:
        first, *others = self.name.split("_")
        return first + "".join(word.title() for word in others) + ("Ms" if self.kind == "duration" else "")

    def encode(self, value: Any) -> object:
        if value is None or (self.kind == "limit" and value == math.inf):
            return None
        if self.kind == "duration":
            # The server knows each setting's own range. This bound only keeps out an infinity, which JSON lacks.
            return to_milliseconds(checked_seconds(self.name, value, 0, 2**32))
        return stream_name(value) if self.kind == "stream" else value

    def decode(self, value: Any) -> Any:
        return value / 1000 if self.kind == "duration" and value is not None else value


def translate_rejection(message: str, settings: Iterable[Setting]) -> str:
    """Rewrites the server's rejection of a setting with this package's names, and with seconds for the numbers that follow a duration."""
    by_server_name = {setting.server_name: setting for setting in settings}
    subject: Setting | None = None

    def translate(match: re.Match[str]) -> str:
        nonlocal subject
        word = match[0]
        if word in by_server_name:
            subject = by_server_name[word]
            return subject.name
        if subject is not None and subject.kind == "duration" and word.isdecimal():
            return f"{int(word) / 1000:.15g} s"
        return {"null": "None", "true": "True", "false": "False"}.get(word, word)

    return WORD.sub(translate, message.replace("Ms must be a whole number", "Ms must be"))
