"""The latest list of nodes for each server that this process has reached, and the node that has responded last.

Clients with the same URLs share them, so one that is first used after its node was lost begins at another. For the same reason,
a worker's command passes its lists to the processes that it starts.
"""

from __future__ import annotations

import hashlib
import json
import os
import ssl
from collections.abc import Sequence
from dataclasses import dataclass

from ..tls import TlsOptions
from .node_list import NodeList, parse_node_list

#: Has one exported list in each line.
LISTS_VARIABLE = "PICOMQ_NODE_LISTS"
SERVERS_MAX = 100


@dataclass
class KnownList:
    latest: NodeList | None = None
    #: The URL of a client's current node, and the monotonic time of its latest response.
    last_used: tuple[str, float] | None = None
    #: The URLs of the latest list and of earlier ones, newest first. A node is not in the latest while it is down.
    once_listed: tuple[str, ...] = ()


_by_server: dict[str, KnownList] = {}


def known_list_of(urls: Sequence[str], tls: TlsOptions, proxy: str | None) -> KnownList:
    """A client takes no list from one that reaches the URLs in another way, or that trusts other certificates."""
    verifies = tls.ssl_context is None or (tls.ssl_context.verify_mode == ssl.CERT_REQUIRED and tls.ssl_context.check_hostname)
    # It is hashed because a proxy's URL may have a password.
    return _known_list(hashlib.sha256(json.dumps([urls, proxy, tls.ca_file, verifies]).encode()).hexdigest()[:32])


def export_lists() -> list[str]:
    """Returns one line of text for each list."""
    return [f"{server} {known.latest.to_header()}" for server, known in _by_server.copy().items() if known.latest is not None]


def import_list(line: str) -> None:
    server, _, header = line.partition(" ")
    # The process that has learned the list has left out what its client must not use.
    if (node_list := parse_node_list(header, requires_tls=False)) is not None:
        _known_list(server).latest = node_list


def lists_as_environment() -> dict[str, str]:
    """Returns the variable from which a new process imports the lists."""
    return {LISTS_VARIABLE: "\n".join(export_lists())}


def _known_list(server: str) -> KnownList:
    if server not in _by_server and len(_by_server) >= SERVERS_MAX:
        # Each client keeps its own reference.
        _by_server.clear()
    return _by_server.setdefault(server, KnownList())


for _line in os.environ.get(LISTS_VARIABLE, "").splitlines():
    import_list(_line)
