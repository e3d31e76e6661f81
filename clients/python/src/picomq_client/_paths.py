"""Turns names into the paths of requests. A name stays one name, whatever characters it has."""

from __future__ import annotations

import re
import urllib.parse

#: A path under one of these is a route of the server, and not a stream.
RESERVED_SEGMENTS = ("_sys", "_schemas", "_streams", "_groups")
QUEUES_PATH = "/_sys/queues"
GROUPS_PATH = "/_groups"
REF = re.compile(r"[0-9a-z]{1,7}-[0-9]{1,15}-[0-9]{1,15}-[0-9]{1,15}")


def stream_name(name: str) -> str:
    """Adds the leading slash if it is missing."""
    if not isinstance(name, str):
        raise TypeError(f"the name of a stream is {name!r}; pass a str such as '/chats/7'")
    name = name if name.startswith("/") else f"/{name}"
    segments = name.split("/")[1:]
    if name == "/" or "." in segments or ".." in segments:
        raise ValueError(f"invalid stream name {name!r}: it is empty, or has a . or .. segment; pass a name such as '/chats/7'")
    if segments[0] in RESERVED_SEGMENTS and name != "/_schemas":
        raise ValueError(f"invalid stream name {name!r}: names under /{segments[0]} are reserved; choose another")
    return name


def stream_path(name: str) -> str:
    """A repeated slash is encoded too, because some proxies merge them."""
    return re.sub(r"(?<=/)/", "%2F", urllib.parse.quote(name))


def queue_path(name: str) -> str:
    return f"{QUEUES_PATH}/{_segment('queue', name, example='emails')}"


def group_path(name: str) -> str:
    return f"{GROUPS_PATH}/{_segment('group', name, example='billing')}"


def schedule_path(queue: str, name: str) -> str:
    return f"{queue_path(queue)}/schedules/{_segment('schedule', name, example='nightly')}"


def is_under_prefix(prefix: str, name: str) -> bool:
    """Whether `prefix` covers whole segments of a name that the server has listed for it as plain text.

    A token's automatic prefix is missing from such a name, but may be part of `prefix`. So the name is compared with the longest end of
    `prefix` that it begins with.
    """
    if prefix == "" or prefix.endswith("/"):
        return True
    segments = prefix.split("/")
    for at in range(len(segments)):
        end = "/".join(segments[at:])
        for shown in (end, f"/{end}"):
            if name.startswith(shown):
                return name == shown or name.startswith(f"{shown}/")
    return True


def check_ref(ref: object) -> None:
    if not isinstance(ref, str) or not REF.fullmatch(ref):
        raise ValueError(f"invalid reference {ref!r}; pass the str that send has returned, or an id as in job(id=...)")


def job_path(queue: str, ref: str) -> str:
    check_ref(ref)
    return f"{queue_path(queue)}/messages/{ref}"


def query(parameters: dict[str, object]) -> str:
    """Returns `?a=1&b=2`, without the parameters that are None. A list repeats its parameter."""
    given = {name: value for name, value in parameters.items() if value is not None}
    return f"?{urllib.parse.urlencode(given, doseq=True, quote_via=urllib.parse.quote)}" if given else ""


def _segment(noun: str, name: str, example: str) -> str:
    """A URL would resolve the name `..` to its parent, so the delete of such a schedule would delete the queue."""
    if not isinstance(name, str):
        raise TypeError(f"the name of a {noun} is {name!r}; pass a str such as {example!r}")
    if name in ("", ".", ".."):
        raise ValueError(f"invalid {noun} name {name!r}; pass a name such as {example!r}")
    return urllib.parse.quote(name, safe="")
