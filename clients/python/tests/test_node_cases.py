"""The rules by which both clients choose their node, from `test/client/nodes/cases.json`.

`known-nodes.test.ts` beside that file describes its fields, and `fake-cluster.ts` the states of a node.
"""

import json
import math
import queue
import random
import urllib.parse
from types import SimpleNamespace

import pytest

from picomq_client import Client, PicoError
from picomq_client._concurrency import scope
from picomq_client._concurrency.per_process import PerProcess
from picomq_client._http import retries, short_timeouts
from picomq_client._http.connections import ConnectionFailure, Connections
from picomq_client._http.messages import Request
from picomq_client._http.nodes import checks, known_lists, navigator, watch
from support.node import ROOT
from support.virtual_time import VirtualEvent, VirtualQueue, VirtualTime

CASES = json.loads((ROOT / "test/client/nodes/cases.json").read_text())
REQUESTS = {
    "read": Request("GET", "/s"),
    "poll": Request("GET", "/s?live=long-poll", wait=25),
    "append": Request("POST", "/s"),
    "produce": Request("POST", "/s", headers={"pico-producer-id": "p"}),
    "delete": Request("DELETE", "/s"),
}
SEEDS = (1, 2, 3)
POLL_SECONDS = 20


def response(status, headers, body=b""):
    return SimpleNamespace(status=status, headers=headers, data=body)


def unavailable(headers):
    return response(503, {**headers, "retry-after": "1", "cache-control": "no-store"}, b'{"error": "unavailable", "message": "try again"}')


class FakeCluster:
    """It stands in for the client's connections. A node's name is its host name."""

    def __init__(self, clock, case):
        self.probe_count = 0
        #: The nodes that have got a token while they were foreign, strangers or old, or over plain HTTP after `https` was used.
        self.exposed_to = set()
        self._clock = clock
        self._listed = case.get("listed", ["a", "b", "c"])
        self._owner = case.get("owner")
        self._failover_ms = case.get("failoverTimeoutMs", 5000)
        self._states = {}
        self._has_used_tls = False

    def apply(self, change):
        self._states.update(change.get("set", {}))
        self._listed = change.get("list", self._listed)
        self._owner = change.get("owner", self._owner)

    def send(self, method, text, headers, body, timeout, attempt):
        url = urllib.parse.urlsplit(text)
        name = url.hostname
        is_probe = url.path.endswith("/_sys/ready")
        self.probe_count += is_probe
        if self._states.get(name) == "dead":
            raise ConnectionFailure(ConnectionRefusedError(), was_sent=False)
        if self._states.get(name) == "dying":
            self._states[name] = "dead"
            raise ConnectionFailure(ConnectionResetError(), was_sent=True)
        self._note_token(url, headers)
        deadline = self._clock.monotonic() + timeout
        self._wait(name, 0, attempt, deadline)
        state = self._states.get(name)
        if state == "stranger":
            return response(404, {}, b"no such page")
        if is_probe:
            return self._respond_to_probe(state)
        served = self._serve(url, headers)
        if state == "filtered":
            served.headers.pop("pico-nodes", None)
        if state != "old" and "pico-cluster" in headers:
            served.headers["pico-cluster"] = "theirs" if state == "foreign" else "ours"
        if served.status == 200 and "live=long-poll" in url.query:
            self._wait(name, POLL_SECONDS, attempt, deadline)
        return served

    def _wait(self, name, seconds, attempt, deadline):
        """Waits for this long, and then for as long as the node is frozen."""
        self._clock.wait_until(lambda: attempt.is_given_up, seconds)
        has_ended = self._clock.wait_until(
            lambda: attempt.is_given_up or self._states.get(name) != "frozen", deadline - self._clock.monotonic()
        )
        if attempt.is_given_up or not has_ended:
            raise ConnectionFailure(ConnectionAbortedError() if has_ended else TimeoutError(), was_sent=True)

    def _note_token(self, url, headers):
        self._has_used_tls = self._has_used_tls or url.scheme == "https"
        is_stranger = self._states.get(url.hostname) in ("foreign", "stranger", "old") or (self._has_used_tls and url.scheme == "http")
        if is_stranger and "authorization" in headers:
            self.exposed_to.add(url.hostname)

    def _version(self):
        return "-".join(["v", *self._listed])

    def _respond_to_probe(self, state):
        description = "theirs v" if state == "foreign" else f"ours {self._version()}{' isolated' if state == 'isolated' else ''}"
        return response(503 if state == "stopping" else 200, {} if state == "old" else {"pico-cluster": description})

    def _serve(self, url, sent):
        state = self._states.get(url.hostname)
        cluster = "theirs" if state == "foreign" else "ours"
        if sent.get("pico-cluster", cluster) != cluster:
            return unavailable({"pico-subcode": "wrong_cluster"})
        if state == "stopping":
            return unavailable({"pico-subcode": "node_stopping"})
        if state == "isolated":
            return unavailable({})
        headers = self._list_for(state, sent.get("pico-nodes"))
        if self._owner not in (None, url.hostname):
            return response(307, {**headers, "location": url._replace(scheme="http", netloc=self._owner).geturl()})
        if "live=long-poll" in url.query and sent.get("pico-nodes") == "none" and "pico-nodes" in headers:
            return response(307, {**headers, "location": f"?{url.query}"})
        return response(200, {**headers, "served-by": url.hostname})

    def _list_for(self, state, known_version):
        if state == "foreign":
            return {} if known_version == "none" else {"pico-nodes": "theirs v 5000"}
        if state == "old" or not self._listed or known_version == self._version():
            return {}
        return {"pico-nodes": " ".join(["ours", self._version(), str(self._failover_ms), *(f"http://{name}" for name in self._listed)])}


def simulate(patch, clock, cluster, seed):
    patch.setattr(Connections, "send", lambda _, *arguments: cluster.send(*arguments))
    for module in (checks, navigator, watch, retries, scope, short_timeouts):
        patch.setattr(module, "time", clock)
    for module in (checks, navigator, watch):
        patch.setattr(module, "start_thread", clock.start_thread)
    for module in (navigator, retries):
        patch.setattr(module, "system_random", random.Random(seed))
    patch.setattr(checks, "queue", SimpleNamespace(SimpleQueue=lambda: VirtualQueue(clock), Empty=queue.Empty))
    patch.setattr(navigator, "threading", SimpleNamespace(Event=lambda: VirtualEvent(clock)))
    patch.setattr(navigator, "watch", PerProcess(watch.Watch))
    patch.setattr(known_lists, "_by_server", {})


def call(transport, name):
    """Returns the node that has served the call, or the code of its error."""

    def may_repeat(error, elapsed, next_pause):
        is_safe = name != "append" or not error.outcome_unknown
        return is_safe and retries.retrying_for(transport.retry_for)(error, elapsed, next_pause)

    try:
        return transport.call(REQUESTS[name], lambda served: served.headers["served-by"], may_repeat)
    except PicoError as error:
        return "unknown_outcome" if error.outcome_unknown else error.code


def run_step(clock, cluster, transport, step):
    def change_later():
        clock.sleep(step["meanwhile"]["afterMs"] / 1000)
        cluster.apply(step["meanwhile"])

    cluster.apply(step)
    clock.sleep(step.get("waitMs", 0) / 1000)
    if "call" not in step:
        return
    if "meanwhile" in step:
        clock.start_thread(change_later)
    cluster.probe_count = 0
    started_at = clock.monotonic()
    assert call(transport, step["call"]) in step.get("servedBy", [step.get("error")]), step
    assert step.get("msMin", 0) <= round((clock.monotonic() - started_at) * 1000) <= step.get("msMax", math.inf), step
    assert cluster.probe_count == step.get("probes", cluster.probe_count), step


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("case", CASES, ids=[case["name"] for case in CASES])
def test_case(monkeypatch, case, seed):
    clock = VirtualTime()
    cluster = FakeCluster(clock, case)
    simulate(monkeypatch, clock, cluster, seed)
    urls = [name if "://" in name else f"http://{name}" for name in case.get("url", ["a"])]

    def run_steps():
        first_transport = transport = Client(urls, token="secret")._transport
        for step in case["steps"]:
            if step.get("isNewClient"):
                transport = Client(urls, token="secret")._transport
            if step.get("isFirstClient"):
                transport = first_transport
            run_step(clock, cluster, transport, step)

    clock.run(run_steps)
    assert cluster.exposed_to.isdisjoint(case.get("withoutToken", []))
