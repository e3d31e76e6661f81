"""Decides to which node a client sends its requests. The TypeScript client has the same rules, with the same numbers.

- The client starts at a random one of its URLs, and stays at its *current node* for as long as that works.
- Responses name the cluster's nodes whenever the client's list is outdated.
- A failure at the current node starts a check of it, and so does a long silence of any node that has open requests. If the check finds a
  better node, that becomes the current one, and requests to a node that has gone silent are given up.
- With one URL and no list, there are no checks, and no threads.

Invariants:
- A request to an address that the program has not given names the cluster, so that no other cluster serves it.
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
from .checks import PROBE_SECONDS, Check, Health, Verdict, send_probe, start_thread
from .known_lists import KnownList
from .node_list import CLUSTER_HEADER, NO_NODES, NODES_HEADER, parse_node_list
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
        self._known = known
        self._connections = connections
        self._state = PerProcess(_ProcessState)

    def choose(self) -> str:
        """Returns the URL for a new request, after a check if there is any doubt about it."""
        url = self.current
        is_in_doubt = self._is_untried if url in self._given else time.monotonic() - self._address(url).heard_at >= TRUST_SECONDS
        if is_in_doubt:
            _wait_for(self._start_check(url), math.inf)
            self._is_untried = False
        return self.current

    def headers_for(self, url: str) -> dict[str, str]:
        if not self._learns_nodes:
            return {}
        nodes = self._known.latest
        if nodes is None:
            return {NODES_HEADER: NO_NODES}
        if url in self._given:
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

    def note_response(self, url: str, status: int, headers: Mapping[str, str]) -> None:
        if NODES_HEADER in headers and self._learns_nodes:
            self._known.latest = parse_node_list(headers[NODES_HEADER], requires_tls=self._requires_tls) or self._known.latest
        if not self._has_alternatives():
            return
        address = self._address(url)
        now = time.monotonic()
        if headers.get("pico-subcode") == "wrong_cluster":
            address.heard_at = -math.inf
        else:
            address.heard_at = now
        if status in UNAVAILABLE_STATUSES and now - address.checked_at >= CHECK_INTERVAL_SECONDS:
            self.note_failure(url)

    def note_failure(self, url: str) -> None:
        """Checks the node if it is the current one, and waits briefly for the result."""
        if url == self.current and self._has_alternatives():
            check = self._start_check(url)
            _wait_for(check, check.started_at + CHECK_WAIT_SECONDS_MAX)

    def note_cancel(self, url: str) -> None:
        """A caller with a short timeout of its own never leaves a request open for long enough to show a frozen node."""
        if url == self.current and self._has_alternatives() and time.monotonic() - self._address(url).heard_at >= self._quiet_seconds():
            self._start_check(url)

    def _has_alternatives(self) -> bool:
        nodes = self._known.latest
        return len(self._given) > 1 or (nodes is not None and len(nodes.urls) > 0) or self.current not in self._given

    def _address(self, url: str) -> _Address:
        addresses = self._state.get().addresses
        address = addresses.get(url)
        if address is not None:
            return address
        if len(addresses) >= ADDRESSES_MAX:
            addresses.clear()
        return addresses.setdefault(url, _Address())

    def _quiet_seconds(self) -> float:
        nodes = self._known.latest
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

    def _run_check(self, url: str, check: _RunningCheck) -> None:
        nodes = self._known.latest
        candidates = list(self._given.union(() if nodes is None else nodes.urls) - {url})
        system_random.shuffle(candidates)
        try:
            probe = partial(send_probe, self._connections.get())
            cluster = None if nodes is None else nodes.cluster
            verdict = Check(probe, url, self._given, cluster, is_current=url == self.current).run(candidates)
            self._apply(url, verdict)
        except RuntimeError as error:
            log.debug("failed to check the node at %s: %s", url, error)
        finally:
            self._end_check(url, check)

    def _apply(self, url: str, verdict: Verdict) -> None:
        now = time.monotonic()
        if verdict.health in ("fit", "unfit"):
            self._address(url).heard_at = now
        elif verdict.replacement is None and self.current == url and url not in self._given:
            # While nothing responds, the client does not wait at an address that another cluster may get.
            self.current = system_random.choice(list(self._given))
        if verdict.replacement is None:
            return
        self._address(verdict.replacement).heard_at = now
        if self.current == url:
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
