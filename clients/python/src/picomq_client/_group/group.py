"""A consumer group: its members share streams and topics, and the server stores their positions."""

from __future__ import annotations

import functools
import itertools
import math
import secrets
from collections.abc import Iterable, Mapping, Sequence

from .._concurrency.loops import awaitable
from .._durations import Seconds, checked_seconds
from .._errors import PicoError
from .._http.messages import JSON_HEADERS, Request
from .._http.retries import retrying_for
from .._http.transport import Transport
from .._json import encode_json
from .._paths import group_path, query, stream_name
from .consumer import Consumer
from .description import GroupStatus, read_status
from .fetcher import Fetcher
from .member import Member
from .positions import Start, check_start, find_positions, find_unit_position
from .routes import MemberSettings
from .unit import parse_unit

#: Keeps a request below the server's limit of 1 MiB, even with the longest names.
OFFSETS_PER_REQUEST_MAX = 256


class Group:
    """A handle to one consumer group, which `Client.group` returns."""

    def __init__(self, transport: Transport, name: str) -> None:
        self.name = name
        self._transport = transport
        self._path = group_path(name)

    def __repr__(self) -> str:
        return f"<Group {self.name!r}>"

    def consume(
        self,
        names: str | Iterable[str],
        *,
        start: Start = "oldest",
        follow: bool = True,
        auto_commit: bool = True,
        records_max: int | None = None,
        session_timeout: Seconds = 30,
        client_id: str = "pico",
        zone: str | None = None,
    ) -> Consumer:
        """Returns a member that gets its share of the records, at least once and each key in order. It waits through any outage.

        It is in the group for the length of a `with` or `async with` block::

            with client.group("billing").consume("/invoices") as consumer:
                for record in consumer:
                    print(record.text)

        Args:
            names: One or more streams or topics, which need not exist yet.
            start: Where to start in a name that is new to the group: `"oldest"`, `"now"` or a `datetime`.
            follow: Waits for new records. Otherwise the loop ends once the member's units are up to date, and the members that hold the
                others are known to be alive. So it waits for the units of a member that has died.
            auto_commit: Commits each record or batch after the loop has asked for the next. Pass False if you gather records before you
                handle them, or hand them to other threads. Then only `Consumer.commit` commits.
            records_max: The most records in one read, and so in one batch. A read has at most 1 MiB.
            session_timeout: If the process dies or is cut off, its units move after this long, which is 1 s to 5 minutes. A slow
                handler keeps its units.
            client_id: The start of the member's id, which `describe` shows.
            zone: The member gets the units of nodes with this `--zone`, as far as even shares allow.
        """
        subscription = _stream_names(names)
        if not subscription:
            raise ValueError("names is empty; pass at least one stream or topic, such as '/orders'")
        check_start("start", start)
        if records_max is not None and (type(records_max) is not int or records_max < 1):
            raise ValueError(f"records_max is {records_max!r}; pass an int of at least 1")
        settings = MemberSettings(
            names=subscription,
            instance_id=secrets.token_hex(12),
            client_id=client_id,
            zone=zone,
            session_timeout=checked_seconds("session_timeout", session_timeout, 1, 300),
            starts_at_oldest=start == "oldest",
        )
        member = Member(self._transport, self.name, settings, functools.partial(self._set_start, subscription, start))
        fetcher = Fetcher(self._transport, member, follows=follow, records_max=records_max)
        return Consumer(member, fetcher, auto_commit=auto_commit)

    def describe(self) -> GroupStatus:
        """Returns the members, and the position and lag in each unit. Raises `PicoError` with `not_found` if there is no such group."""
        return self._transport.call(Request("GET", self._path), read_status)

    def offsets(self, names: str | Iterable[str] = ()) -> dict[str, int]:
        """Returns the committed position of each unit, or only of these streams and topics. A group that does not exist has none."""
        request = Request("GET", f"{self._path}/offsets{query({'stream': _stream_names(names) or None})}")
        offsets = self._transport.call(request, lambda response: response.document("offsets"))["offsets"]
        return {unit: offset["position"] for unit, offset in offsets.items()}

    def reset(self, names: str | Iterable[str] | None = None, *, to: Start | int, unit: str | None = None) -> dict[str, int]:
        """Moves the group, and returns the new position of each unit. It creates the group if there is none.

        Args:
            names: One or more streams or topics. The default is all for which the group has offsets.
            to: `"oldest"`, `"now"` or a `datetime`. With `unit`, it may also be the sequence number of the next record to read.
            unit: One unit as `describe` spells it, such as `/orders?partition=1`, in place of `names`.

        Raises:
            PicoError: With the code `conflict` while the group has members, and `not_found` if a name does not exist.
        """
        if unit is not None and names is not None:
            raise ValueError("names and unit are both given; pass one of them")
        if type(to) is not int:
            check_start("to", to)
        self._check_no_members()
        if unit is not None:
            positions = find_unit_position(self._transport, stream_name(unit), to)
        elif isinstance(to, int):
            raise ValueError(f"to is {to}, but a sequence number belongs to one unit; name that, as in unit='/orders?partition=1'")
        else:
            positions = self._find_positions(names, to)
        # The search can take a while, and the server does not check for members.
        self._check_no_members()
        self._store(positions)
        return positions

    def delete_offsets(self, name: str) -> int:
        """Deletes the offsets in one stream or topic, and returns their number. Raises `PicoError` with `conflict` while it is read."""
        path = f"/_sys/groups{self._path.removeprefix('/_groups')}/offsets{query({'stream': stream_name(name)})}"
        return int(self._transport.call(Request("DELETE", path), lambda response: response.document("deleted"))["deleted"])

    def delete(self) -> bool:
        """Deletes the group with its offsets. Returns False if it did not exist. Raises `PicoError` with `conflict` if it has members."""
        try:
            self._transport.call(Request("DELETE", self._path), lambda response: response)
        except PicoError as error:
            if error.code != "not_found":
                raise
            # An attempt whose response was lost has probably deleted it.
            return error.outcome_unknown
        return True

    describe_async = awaitable(describe)
    offsets_async = awaitable(offsets)
    reset_async = awaitable(reset)
    delete_offsets_async = awaitable(delete_offsets)
    delete_async = awaitable(delete)

    def _set_start(self, names: Sequence[str], start: Start) -> None:
        if start == "oldest":
            return
        for name in names:
            self._transport.repeat(functools.partial(self._commit_start, name, start), retrying_for(math.inf))

    def _commit_start(self, name: str, start: Start) -> None:
        """Commits the start for all units of a name that is new to the group, so that it does not apply to later segments or members."""
        if self.offsets(name):
            return
        try:
            positions = find_positions(self._transport, name, start)
            # Another member may have started during the search.
            if not self._has_subscribed(name) and not self.offsets(name):
                self._store(positions)
        except PicoError as error:
            # A stream that is created later has only new records.
            if error.code != "not_found":
                raise

    def _has_subscribed(self, name: str) -> bool:
        """If so, the stream may have been created since, and is read whole. Kafka's members may have started at its tail instead."""
        try:
            group = self._transport.call(Request("GET", self._path + query({"stream": name})), lambda response: response.document("units"))
        except PicoError as error:
            if error.code != "not_found":
                raise
            return False
        return group.get("kind") != "kafka" and len(group["units"]) > 0

    def _find_positions(self, names: str | Iterable[str] | None, start: Start) -> dict[str, int]:
        streams = _stream_names([parse_unit(unit)[0] for unit in self.offsets()] if names is None else names)
        if not streams:
            raise PicoError(f"the group {self.name!r} has no offsets; name the streams or topics to reset", code="not_found")
        positions: dict[str, int] = {}
        for name in streams:
            positions.update(find_positions(self._transport, name, start))
        return positions

    def _store(self, positions: Mapping[str, int]) -> None:
        remaining = iter(positions.items())
        while offsets := {unit: {"position": position} for unit, position in itertools.islice(remaining, OFFSETS_PER_REQUEST_MAX)}:
            request = Request("PUT", f"{self._path}/offsets", encode_json({"offsets": offsets}), JSON_HEADERS)
            self._transport.call(request, lambda response: response)

    def _check_no_members(self) -> None:
        try:
            count = len(self.describe().members)
        except PicoError as error:
            if error.code != "not_found":
                raise
            return
        if count > 0:
            raise PicoError(f"the group {self.name!r} still has members ({count}); stop them first", code="conflict")


def _stream_names(names: str | Iterable[str]) -> list[str]:
    if not isinstance(names, Iterable):
        raise TypeError(f"names is {names!r}; pass the name of a stream or topic, or a list of names")
    return list(dict.fromkeys(stream_name(name) for name in ([names] if isinstance(names, str) else names)))
