"""A group's members and progress, as the server describes them."""

from __future__ import annotations

from dataclasses import dataclass

from .._http.messages import Response
from .._json import Document


@dataclass(frozen=True, kw_only=True)
class GroupMember:
    """One consumer that has joined a group.

    Attributes:
        subscription: The names of its streams and topics.
        assignment: Its units.
    """

    member_id: str
    client_id: str
    subscription: tuple[str, ...]
    assignment: tuple[str, ...]


@dataclass(frozen=True, kw_only=True)
class GroupUnit:
    """A group's progress in one plain stream, partition or segment.

    Attributes:
        unit: Such as `/logs`, `/orders?partition=1` or `/orders?segment=3`.
        member_id: The member that holds it, or None.
        position: The committed position, or None if there is none.
        tail: The sequence number after its last record. Like `lag`, it is None if the unit's node did not respond.
        lag: The number of readable records after the committed position.
        blocked_by: The parent segments that the group must finish first.
    """

    unit: str
    member_id: str | None
    position: int | None
    tail: int | None
    lag: int | None
    blocked_by: tuple[str, ...]


@dataclass(frozen=True, kw_only=True)
class GroupStatus:
    """What `Group.describe` returns.

    Attributes:
        state: `Empty`, `PreparingRebalance` or `Stable`. A Kafka group can also be `CompletingRebalance`.
        units: The unfinished units of everything that the group subscribes to or has committed for.
    """

    name: str
    state: str
    members: tuple[GroupMember, ...]
    units: tuple[GroupUnit, ...]


def read_status(response: Response) -> GroupStatus:
    document = response.document("group", "state", "members", "units")
    return GroupStatus(
        name=document["group"],
        state=document["state"],
        members=tuple(_read_member(item) for item in document["members"]),
        units=tuple(_read_unit(item) for item in document["units"]),
    )


def _read_member(item: Document) -> GroupMember:
    return GroupMember(
        member_id=item["memberId"],
        client_id=item["clientId"],
        subscription=tuple(item["subscription"]),
        assignment=tuple(item["assignment"]),
    )


def _read_unit(item: Document) -> GroupUnit:
    return GroupUnit(
        unit=item["unit"],
        member_id=item["memberId"],
        position=item["position"],
        tail=item["nextSeq"],
        lag=item["lag"],
        blocked_by=tuple(item["blockedBy"]),
    )
