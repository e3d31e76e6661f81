"""Signs the URL of a stream's events, for a web page."""

from __future__ import annotations

import math
import weakref

from ._durations import DAY, Seconds, checked_seconds
from ._errors import PicoError
from ._http.error_responses import is_auth_off
from ._http.messages import JSON_HEADERS, Request
from ._http.transport import Transport
from ._http.urls import checked_url
from ._json import encode_json
from ._log import log
from ._paths import query, stream_name, stream_path

OPEN_NODE_WARNING = (
    "this client has a token, but PicoMQ at %s checks none, so what it signs is unrestricted and does not expire; "
    "start the node with --auth required"
)

_warned_transports: weakref.WeakSet[Transport] = weakref.WeakSet()


def sign_event_stream_url(transport: Transport, name: str, ttl: Seconds, public_url: str | None) -> str:
    name = stream_name(name)
    public_base = None if public_url is None else checked_url(public_url)
    body = encode_json({"streams": [name], "ops": ["view"], "ttlSeconds": math.ceil(checked_seconds("ttl", ttl, 1, DAY))})
    request = Request("POST", "/_sys/sign", body, JSON_HEADERS, may_arrive_late=True)
    try:
        token = transport.call(request, lambda response: response.document("token"))["token"]
    except PicoError as error:
        if not is_auth_off(error):
            raise
        _warn_if_auth_is_expected(transport)
        token = None
    return (public_base or transport.url_for_links) + stream_path(name) + query({"live": "sse", "access_token": token})


def _warn_if_auth_is_expected(transport: Transport) -> None:
    """A client that has a token is probably in production, where an open node is a mistake."""
    if transport.has_token and transport not in _warned_transports:
        _warned_transports.add(transport)
        log.warning(OPEN_NODE_WARNING, transport.url)
