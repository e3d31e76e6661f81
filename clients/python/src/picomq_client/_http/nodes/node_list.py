"""How a cluster names its nodes, as `docs/reference/cluster.md` describes it."""

from __future__ import annotations

import contextlib
import re
from dataclasses import dataclass

from ..urls import checked_url, normalized

#: In a request, the version of the client's list. In a response, a newer list.
NODES_HEADER = "pico-nodes"
#: In a request, the only cluster that may serve it. In the response to such a request or to a probe, the cluster of the node.
CLUSTER_HEADER = "pico-cluster"
#: The version that a client without a list sends.
NO_NODES = "none"

NODE_LIST = re.compile(r"(?P<cluster>[!-~]+) (?P<version>[!-~]+) (?P<failover_ms>[0-9]{1,15})(?: (?P<urls>.*))?")


@dataclass(frozen=True)
class NodeList:
    cluster: str
    version: str
    #: The longest failover timeout among the nodes.
    failover_ms: int
    urls: tuple[str, ...]

    def to_header(self) -> str:
        return " ".join([self.cluster, self.version, str(self.failover_ms), *self.urls])


def parse_node_list(header: str, *, requires_tls: bool) -> NodeList | None:
    """Returns None if the header is malformed. It leaves out the URLs that must not get a token."""
    parts = NODE_LIST.fullmatch(header)
    if parts is None:
        return None
    urls = []
    for listed in (parts["urls"] or "").split():
        with contextlib.suppress(ValueError):
            url = normalized(checked_url(listed))
            if url.startswith("https:") or not requires_tls:
                urls.append(url)
    return NodeList(parts["cluster"], parts["version"], int(parts["failover_ms"]), tuple(urls))
