"""Decides to which node a client sends its requests. The TypeScript client has the same rules, with the same numbers.

- The client starts where another with the same URLs was served last, or else at a random one of them. It stays at its *current node* for
  as long as that works.
- Responses name the cluster's nodes whenever the client's list is outdated.
- A failure at the current node starts a check of it, and so does a long silence of any node that has open requests. If the check finds a
  better node, that becomes the current one, and requests to a node that has gone silent are given up.
- With one URL and no list, there are no checks, and no threads.

Invariants:
- A request that has failed over names the cluster, so that no other cluster serves it. Its response must show the same.
- A request that must not arrive late is given up only when its node has been silent for long enough to be fenced.
"""

from __future__ import annotations

import math
import threading
import time
import urllib.parse
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial

from ..._concurrency.per_process import PerProcess
from ..._concurrency.scope import current_scope
from ..._log import log
from ..connections import Attempt, Connections
from ..retries import system_random
from ..urls import normalized
from .checks import PROBE_SECONDS, Check, Health, Trust, Verdict, send_probe, start_thread
from .known_lists import KnownList
from .node_list import CLUSTER_HEADER, NO_NODES, NODES_HEADER, NodeList, parse_node_list
from .watch import OpenRequest, watch

#: A node with open requests is checked after a silence of this long, or of a second less than the cluster's failover timeout.
QUIET_SECONDS_MIN = 4.0
FAILOVER_LEAD_SECONDS = 1.0
#: The least time between two checks of a node that are caused by its statuses, or by its silence.
CHECK_INTERVAL_SECONDS = 1.0
#: A failed request waits for a check only until it is this old, so that addresses that cannot be reached do not slow its retries.
CHECK_WAIT_SECONDS_MAX = 0.25
#: After this long without a response, an address that the cluster has named may belong to another.
TRUST_SECONDS = 30.0
#: How soon a wait for a check notices a cancel.
CANCEL_SECONDS = 0.05
UNAVAILABLE_STATUSES = (502, 503, 504)
ADDRESSES_MAX = 1000
#: How many listed URLs a client remembers, besides the given ones. That is two full lists.
ONCE_LISTED_MAX = 16


@dataclass
class _RunningCheck:
    started_at: float = field(default_factory=lambda: time.monotonic())
    has_ended: threading.Event = field(default_factory=lambda: threading.Event())


@dataclass
class _Address:
    """What one process knows about one URL."""

    heard_at: float = -math.inf
    checked_at: float = -math.inf


@dataclass
class _ProcessState:
    addresses: dict[str, _Address] = field(default_factory=dict)
    checks: dict[str, _RunningCheck] = field(default_factory=dict)


class Navigator:
    """The child of a `fork` keeps the list and the current node."""

    def __init__(self, urls: Sequence[str], known: KnownList, connections: PerProcess[Connections]) -> None:
        self._given = frozenset(normalized(url) for url in urls)
        #: A path may be part of the streams' names, which the URLs of other nodes would lack.
        self._learns_nodes = urllib.parse.urlsplit(urls[0]).path == ""
        self.current = normalized(system_random.choice(urls))
        self._requires_tls = self.current.startswith("https:")
        #: Of several URLs, the first choice may be down.
        self._is_untried = len(self._given) > 1
        self._has_started = False
        #: Once a node has responded, the client belongs to that node's cluster.
        self._is_served = False
        #: The client has gone back to a given URL that has not yet shown the cluster.
        self._has_returned = False
        self._known = known
        self._own_list: NodeList | None = None
        self._connections = connections
        self._state = PerProcess(_ProcessState)

    def choose(self) -> str:
        """Returns the URL for a new request, after a check if there is any doubt about it."""
        if not self._has_started:
            self._start()
        url = self.current
        is_in_doubt = self._is_untried if url in self._given else time.monotonic() - self._address(url).heard_at >= TRUST_SECONDS
        if is_in_doubt:
            _wait_for(self._start_check(url), math.inf)
            self._is_untried = False
        return self.current

    def headers_for(self, url: str, *, is_redirected: bool) -> dict[str, str]:
        if not self._learns_nodes:
            return {}
        nodes = self._nodes()
        if nodes is None:
            # A node redirects a wait to itself to deliver its list. If a gateway has dropped that list, asking again would never end.
            return {} if is_redirected else {NODES_HEADER: NO_NODES}
        if self._expected_cluster(url) is None:
            return {NODES_HEADER: nodes.version}
        return {NODES_HEADER: nodes.version, CLUSTER_HEADER: nodes.cluster}

    def begin(self, url: str, attempt: Attempt, *, is_harmless_if_late: bool) -> OpenRequest | None:
        """Watches a request until it is passed to `end`. Returns None if there is no other node to turn to."""
        if not self._has_alternatives():
            return None
        request = OpenRequest(url, is_harmless_if_late, attempt, time.monotonic(), self._inspect)
        watch.get().add(request)
        return request

    def end(self, request: OpenRequest | None) -> None:
        if request is not None:
            watch.get().remove(request)

    def accept_response(self, url: str, status: int, headers: Mapping[str, str], *, named_cluster: str | None, is_current: bool) -> bool:
        """Returns False if another server has taken the address. The last two arguments describe the request as it was sent."""
        shown_cluster = headers[CLUSTER_HEADER].partition(" ")[0] if CLUSTER_HEADER in headers else None
        is_in_doubt = named_cluster not in (None, shown_cluster) and (shown_cluster is not None or url not in self._given)
        if is_in_doubt:
            self._address(url).heard_at = -math.inf
        else:
            self._learn(url, headers)
            if url == self.current and shown_cluster is not None:
                self._has_returned = False
        if status in UNAVAILABLE_STATUSES:
            if time.monotonic() - self._address(url).checked_at >= CHECK_INTERVAL_SECONDS:
                self.note_failure(url)
            return True
        # A redirect may have led to a node of 0.11.0, which never shows its cluster.
        if not is_in_doubt or (not is_current and status < 400):
            return True
        return self._new_check(url, is_current=is_current).probe_suspect() in ("fit", "unfit")

    def note_failure(self, url: str) -> None:
        """Checks the node if it is the current one, and waits briefly for the result."""
        if url == self.current and self._has_alternatives():
            check = self._start_check(url)
            _wait_for(check, check.started_at + CHECK_WAIT_SECONDS_MAX)

    def note_cancel(self, url: str) -> None:
        """A caller with a short timeout of its own never leaves a request open for long enough to show a frozen node."""
        if url == self.current and self._has_alternatives() and time.monotonic() - self._address(url).heard_at >= self._quiet_seconds():
            self._start_check(url)

    def was_listed(self, given_url: str) -> bool:
        """Whether the cluster has ever named it as a node's own URL."""
        return given_url in self._known.once_listed

    def _start(self) -> None:
        if self._known.last_used is not None:
            url, heard_at = self._known.last_used
            self._address(url).heard_at = heard_at
            self._is_untried = self._is_untried and time.monotonic() - heard_at >= TRUST_SECONDS
            self.current = url
        self._has_started = True

    def _nodes(self) -> NodeList | None:
        """Returns the latest list of the process, unless another client has found another cluster at the same URLs."""
        latest = self._known.latest
        own = self._own_list
        if latest is not None and latest is not own and (own is None or own.cluster == latest.cluster):
            self._adopt(latest)
        return self._own_list

    def _adopt(self, nodes: NodeList) -> None:
        self._own_list = nodes
        urls = dict.fromkeys((*nodes.urls, *self._known.once_listed))
        self._known.once_listed = tuple(url for index, url in enumerate(urls) if index < ONCE_LISTED_MAX or url in self._given)

    def _expected_cluster(self, url: str) -> str | None:
        """Returns None if any cluster may serve a request at this URL."""
        nodes = self._nodes()
        return None if nodes is None or (url in self._given and not self._has_returned) else nodes.cluster

    def _learn(self, url: str, headers: Mapping[str, str]) -> None:
        self._is_served = True
        if NODES_HEADER in headers and self._learns_nodes:
            nodes = parse_node_list(headers[NODES_HEADER], requires_tls=self._requires_tls)
            if nodes is not None:
                self._known.latest = nodes
                self._adopt(nodes)
        now = time.monotonic()
        if url == self.current and self._nodes() is self._known.latest:
            self._known.last_used = (url, now)
        if self._has_alternatives():
            self._address(url).heard_at = now

    def _has_alternatives(self) -> bool:
        nodes = self._nodes()
        return len(self._given) > 1 or (nodes is not None and len(self._known.once_listed) > 0) or self.current not in self._given

    def _address(self, url: str) -> _Address:
        addresses = self._state.get().addresses
        address = addresses.get(url)
        if address is not None:
            return address
        if len(addresses) >= ADDRESSES_MAX:
            addresses.clear()
        return addresses.setdefault(url, _Address())

    def _quiet_seconds(self) -> float:
        nodes = self._nodes()
        return max(QUIET_SECONDS_MIN, 0 if nodes is None else nodes.failover_ms / 1000 - FAILOVER_LEAD_SECONDS)

    def _inspect(self, request: OpenRequest) -> None:
        now = time.monotonic()
        address = self._address(request.url)
        address.heard_at = max(address.heard_at, request.attempt.received_at)
        is_quiet = now - max(address.heard_at, request.started_at) >= self._quiet_seconds()
        if is_quiet and now - address.checked_at >= CHECK_INTERVAL_SECONDS:
            self._start_check(request.url)

    def _start_check(self, url: str) -> _RunningCheck:
        """Returns the check that is running already, if there is one."""
        checks = self._state.get().checks
        new_check = _RunningCheck()
        check = checks.setdefault(url, new_check)
        if check is new_check:
            try:
                start_thread(partial(self._run_check, url, check))
            except RuntimeError:
                self._end_check(url, check)
        return check

    def _new_check(self, url: str, *, is_current: bool) -> Check:
        nodes = self._nodes()
        trust = Trust(self._given, None if nodes is None else nodes.cluster, self._is_served, self._has_returned)
        return Check(partial(send_probe, self._connections.get()), url, trust, is_current=is_current)

    def _run_check(self, url: str, running: _RunningCheck) -> None:
        nodes = self._nodes()
        candidates = list(self._given.union(() if nodes is None else nodes.urls) - {url})
        system_random.shuffle(candidates)
        # A node that has left the list may be back, as in a rolling restart.
        candidates += [former for former in self._known.once_listed if former != url and former not in candidates]
        try:
            check = self._new_check(url, is_current=url == self.current)
            # A client that is starting has no reason to wait for this node rather than another.
            self._apply(url, check.find_best(candidates) if self._is_untried else check.run(candidates))
        except RuntimeError as error:
            log.debug("failed to check the node at %s: %s", url, error)
        finally:
            self._end_check(url, running)

    def _apply(self, url: str, verdict: Verdict) -> None:
        now = time.monotonic()
        if verdict.health in ("fit", "unfit"):
            self._address(url).heard_at = now
        elif verdict.replacement is None and self.current == url and url not in self._given:
            # While nothing responds, the client does not wait at an address that another cluster may get.
            self._has_returned = self._is_served
            self.current = system_random.choice(list(self._given))
        if verdict.replacement is None:
            return
        self._address(verdict.replacement).heard_at = now
        if self.current == url:
            self._has_returned = self._is_served and verdict.is_unproven
            self.current = verdict.replacement
            log.info("the node at %s is not available, so requests now go to %s", url, verdict.replacement)
        for request in watch.get().open_requests():
            is_at_node = request.inspect == self._inspect and request.url == url
            if is_at_node and self._is_lost(request, now - request.started_at, verdict.health):
                request.attempt.give_up()

    def _is_lost(self, request: OpenRequest, age_seconds: float, health: Health) -> bool:
        """A request that must not arrive late waits until a silent node would have been fenced. An unfit node may still serve it."""
        if health == "unfit":
            return request.is_harmless_if_late and age_seconds >= self._quiet_seconds()
        return request.is_harmless_if_late or age_seconds >= self._quiet_seconds() + PROBE_SECONDS

    def _end_check(self, url: str, check: _RunningCheck) -> None:
        self._address(url).checked_at = time.monotonic()
        del self._state.get().checks[url]
        check.has_ended.set()


def _wait_for(check: _RunningCheck, deadline: float) -> None:
    """Also returns at the deadline, while the check goes on."""
    scope = current_scope()
    while (seconds_left := deadline - time.monotonic()) > 0 and not check.has_ended.wait(min(seconds_left, CANCEL_SECONDS)):
        if scope is not None:
            scope.raise_if_cancelled()
