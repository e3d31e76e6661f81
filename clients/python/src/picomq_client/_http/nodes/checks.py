"""Probes a node that may have failed, and looks for another if it has."""

from __future__ import annotations

import math
import queue
import threading
import time
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Literal

from ..connections import Attempt, ConnectionFailure, Connections
from .node_list import CLUSTER_HEADER

PROBE_PATH = "/_sys/ready"
PROBE_SECONDS = 2.0
#: The next candidate is probed after this long, so that one that is frozen delays nothing.
STAGGER_SECONDS = 0.05
#: A gateway sends these in place of a node that does not respond.
GATEWAY_STATUSES = (502, 504)
#: A node responds to a probe with one of these.
NODE_STATUSES = (200, 503)

#: `silent`: it does not respond. `foreign`: it does not name the client's cluster. `unfit`: it responds, but is starting or
#: stopping, or has lost the database.
Health = Literal["fit", "unfit", "foreign", "silent"]


@dataclass(frozen=True)
class Probe:
    """What an address has said about itself."""

    url: str
    #: None if there was no response.
    status: int | None = None
    #: A node of 0.11.0 names none.
    cluster: str | None = None
    is_isolated: bool = False

    @property
    def is_ready(self) -> bool:
        return self.status is not None and self.status < 500 and not self.is_isolated

    @property
    def may_be_old_node(self) -> bool:
        return self.cluster is None and self.status in NODE_STATUSES


@dataclass(frozen=True)
class Verdict:
    #: That of the node that was checked.
    health: Health
    #: The node to use in its place, or None if it is fit, or if no other is better.
    replacement: str | None = None
    #: The replacement is a given URL that has not shown the client's cluster.
    is_unproven: bool = False


@dataclass(frozen=True)
class Trust:
    """What a client accepts as a node of its cluster."""

    #: The URLs that the program has named.
    given: Collection[str]
    #: None without a list.
    cluster: str | None
    #: Until a client has been served, a given URL may lead it to any cluster.
    is_served: bool
    #: The client has gone back to a given URL that has not yet shown the cluster.
    has_returned: bool


def send_probe(connections: Connections, url: str) -> Probe:
    """It has no token, because the address may belong to anyone by now."""
    try:
        response = connections.send("GET", url + PROBE_PATH, {}, None, PROBE_SECONDS, Attempt())
    except ConnectionFailure:
        return Probe(url)
    words = response.headers.get(CLUSTER_HEADER, "").split()
    return Probe(url, response.status, cluster=words[0] if len(words) >= 2 else None, is_isolated=words[2:3] == ["isolated"])


class Check:
    """One check of the node at `suspect`."""

    def __init__(self, probe: Callable[[str], Probe], suspect: str, trust: Trust, *, is_current: bool) -> None:
        self._probe = probe
        self._suspect = suspect
        self._trust = trust
        self._is_current = is_current

    def run(self, others: Sequence[str]) -> Verdict:
        """Returns as soon as it has found a fit node of the cluster. The others are probed in their order."""
        health = self.probe_suspect()
        # The suspect gets a second chance, in case this process or its network has stalled.
        return Verdict(health) if health == "fit" else self.find_best(others, health)

    def probe_suspect(self) -> Health:
        return self._health_of(next(self._probe_each([self._suspect]), Probe(self._suspect)))

    def find_best(self, others: Sequence[str], health: Health = "silent") -> Verdict:
        """The suspect has a head start. `health` counts unless it responds in time."""
        unfit: list[str] = []
        unproven: list[str] = []
        for probe in self._probe_each([self._suspect, *others]):
            probed_health = self._health_of(probe)
            if probe.url == self._suspect:
                health = probed_health
                if health == "fit":
                    return Verdict(health)
            elif probed_health == "fit":
                return Verdict(health, probe.url)
            elif probed_health == "unfit":
                unfit.append(probe.url)
            elif probed_health == "foreign" and self._is_last_resort(probe):
                unproven.append(probe.url)
        # An unfit node still serves what needs no database.
        fallbacks = [] if health == "unfit" else [*unfit, *unproven]
        return Verdict(health, fallbacks[0], is_unproven=not unfit) if fallbacks else Verdict(health)

    def _is_last_resort(self, probe: Probe) -> bool:
        """A gateway at a given URL may respond to probes itself, and so show no cluster."""
        return probe.url in self._trust.given and probe.is_ready and (probe.cluster is None or not self._trust.is_served)

    def _health_of(self, probe: Probe) -> Health:
        if probe.status is None or probe.status in GATEWAY_STATUSES:
            return "silent"
        if self._trust.cluster is not None and probe.cluster != self._trust.cluster and not self._needs_no_proof(probe):
            return "foreign"
        return "fit" if probe.is_ready else "unfit"

    def _needs_no_proof(self, probe: Probe) -> bool:
        """A given URL that is in use is trusted as it is. A redirect may have led to a node of 0.11.0, which names no cluster."""
        if probe.url != self._suspect:
            return False
        if probe.url in self._trust.given:
            return not self._trust.has_returned
        return probe.may_be_old_node and not self._is_current

    def _probe_each(self, urls: Sequence[str]) -> Iterator[Probe]:
        """Yields the results as they arrive. It does not wait for one beyond the timeout, which a name's lookup may exceed."""
        results: queue.SimpleQueue[Probe] = queue.SimpleQueue()
        unstarted = list(urls)
        open_count = 0
        due_at = -math.inf
        while unstarted or open_count > 0:
            if unstarted and (open_count == 0 or time.monotonic() >= due_at):
                start_thread(partial(self._probe_into, results, unstarted.pop(0)))
                open_count += 1
                due_at = time.monotonic() + (STAGGER_SECONDS if unstarted else PROBE_SECONDS)
            try:
                probe = results.get(timeout=max(0, due_at - time.monotonic()))
            except queue.Empty:
                if not unstarted:
                    return
                continue
            open_count -= 1
            yield probe

    def _probe_into(self, results: queue.SimpleQueue[Probe], url: str) -> None:
        results.put(self._probe(url))


def start_thread(task: Callable[[], None]) -> None:
    """Raises `RuntimeError` if no thread can be started, as during the interpreter's exit.

    The package's pool would keep the thread for a minute, in a program that may have no others, and has a lock that a signal's handler
    must not wait for.
    """
    threading.Thread(target=task, name="picomq-nodes", daemon=True).start()
