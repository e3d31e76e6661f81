"""The requests of a group's member. Each method makes one attempt, and is safe to repeat."""

from __future__ import annotations

import urllib.parse
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from .._errors import PicoError
from .._http.messages import JSON_HEADERS, Request, Response
from .._http.transport import Transport
from .._json import Document, encode_json
from .._paths import group_path

#: The server removes a member that is this slow to give up a unit. A slow handler keeps its unit instead, so that no work is done twice.
REBALANCE_TIMEOUT_MS = 2**53 - 1
#: A request that hangs is repeated after a third of the session timeout, but a slow store needs this long.
TIMEOUT_SECONDS_MIN = 5


@dataclass(frozen=True, kw_only=True)
class MemberSettings:
    names: Sequence[str]
    #: Makes the join safe to repeat: it replaces the member that an attempt with a lost response has created.
    instance_id: str
    client_id: str
    zone: str | None
    session_timeout: float
    starts_at_oldest: bool


@dataclass(frozen=True)
class Claim:
    """Identifies a member in its requests."""

    member_id: str
    generation: int


class MemberRoutes:
    def __init__(self, transport: Transport, group: str, settings: MemberSettings) -> None:
        self._transport = transport
        self._path = group_path(group)
        self._settings = settings

    def join(self) -> tuple[Claim, Document]:
        """Returns the new member and its assignment."""
        settings = self._settings
        request = {
            "subscription": settings.names,
            "instanceId": settings.instance_id,
            "clientId": settings.client_id,
            "zone": settings.zone,
            "sessionTimeoutMs": round(settings.session_timeout * 1000),
            "rebalanceTimeoutMs": REBALANCE_TIMEOUT_MS,
            "incremental": True,
        }
        # The response waits for the members that rejoin, such as those in plain HTTP.
        response = self._transport.attempt(
            Request("POST", f"{self._path}/members", encode_json(request), JSON_HEADERS, may_arrive_late=True)
        )
        joined = response.document("memberId", "generation", "revision", "units")
        return Claim(joined["memberId"], joined["generation"]), joined

    def heartbeat(self, claim: Claim, revision: int, holding: Sequence[int], *, checks_members: bool) -> Document:
        """Returns the member's assignment. `holding` has the ids of the units that it has not released."""
        request = {"generation": claim.generation, "revision": revision, "holding": holding, "checkMembers": checks_members}
        return self._send("POST", f"{_member_path(claim)}/heartbeat", request).document("revision", "units")

    def commit(self, claim: Claim, offsets: Mapping[str, Document]) -> None:
        self._send("PUT", "/offsets", {"memberId": claim.member_id, "generation": claim.generation, "offsets": offsets})

    def leave(self, claim: Claim) -> None:
        self._send("DELETE", _member_path(claim), None)

    def _send(self, method: str, route: str, document: Document | None) -> Response:
        timeout = max(self._settings.session_timeout / 3, TIMEOUT_SECONDS_MIN)
        body = None if document is None else encode_json(document)
        return self._transport.attempt(Request(method, self._path + route, body, JSON_HEADERS, timeout=timeout, may_arrive_late=True))


def is_membership_lost(error: PicoError) -> bool:
    """Whether the member has lost all its units, and must join again."""
    return error.code in ("unknown_member", "illegal_generation")


def _member_path(claim: Claim) -> str:
    return f"/members/{urllib.parse.quote(claim.member_id, safe='')}"
