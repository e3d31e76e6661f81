"""A client goes on at another node of its cluster, over real sockets.

`test_node_cases.py` has the rules, and `test_cluster.py` has real nodes.
"""

import asyncio
import collections
import contextlib
import os
import pickle
from concurrent.futures import ThreadPoolExecutor

import pytest

from picomq_client import Client, PicoError
from picomq_client._concurrency.loops import in_thread
from picomq_client._concurrency.scope import Aborted, Scope, entered
from picomq_client._http.messages import Request
from picomq_client._http.nodes import checks, navigator, watch
from support.certificates import Authority
from support.fake_nodes import FakeNode
from support.waiting import WAIT_SECONDS_MAX, wait_until

READ = Request("GET", "/orders")
POLL = Request("GET", "/orders?live=long-poll", wait=600)
#: It has no producer, so it must be neither repeated nor given up early.
WRITE = Request("POST", "/orders", b"once")


@pytest.fixture(autouse=True)
def patient_checks(monkeypatch):
    """A stall of the machine must not look like a frozen node, or end the wait for a check."""
    monkeypatch.setattr(checks, "PROBE_SECONDS", WAIT_SECONDS_MAX)
    monkeypatch.setattr(navigator, "CHECK_WAIT_SECONDS_MAX", WAIT_SECONDS_MAX)
    monkeypatch.setattr(navigator, "QUIET_SECONDS_MIN", WAIT_SECONDS_MAX)
    monkeypatch.setattr(navigator, "TRUST_SECONDS", 600)


@pytest.fixture
def quick_watch(patient_checks, monkeypatch):
    monkeypatch.setattr(checks, "PROBE_SECONDS", 0.3)
    monkeypatch.setattr(navigator, "PROBE_SECONDS", 0.3)
    monkeypatch.setattr(navigator, "QUIET_SECONDS_MIN", 0.1)
    monkeypatch.setattr(navigator, "CHECK_INTERVAL_SECONDS", 0.02)
    monkeypatch.setattr(watch, "TICK_SECONDS", 0.02)


@pytest.fixture
def start_nodes():
    with contextlib.ExitStack() as cleanups:

        def start(count, cluster="ours", context=None):
            nodes = [FakeNode(cluster, context).start() for _ in range(count)]
            for node in nodes:
                node.listed = [each.url for each in nodes]
                cleanups.callback(node.kill)
            return nodes

        yield start


def connect(node, **options):
    """Returns the transport of a client that has reached the node once."""
    transport = Client(node.url, token="secret", timeout=600, **options)._transport
    transport.attempt(READ)
    return transport


def node_of(transport, request=READ):
    """Makes one attempt, and returns the URL of the node that has served it."""
    return transport.attempt(request).url.removesuffix("/orders")


def failure_of(transport, request=READ):
    with pytest.raises(PicoError) as caught:
        transport.attempt(request)
    return caught.value


def test_ordinary_requests_cause_no_others(start_nodes):
    first, second = start_nodes(2)
    transport = connect(first)
    transport.attempt(READ)
    assert [request.headers["pico-nodes"] for request in first.requests] == ["none", "v1"]
    assert (first.probes, second.probes, second.requests) == ([], [], [])


def test_a_write_that_was_never_sent_goes_to_another_node_at_once_and_the_client_stays_there(start_nodes):
    first, second = start_nodes(2)
    transport = connect(first, retry_for=0)
    first.kill()
    assert node_of(transport, WRITE) == second.url
    assert [(request.headers["pico-cluster"], request.headers["authorization"]) for request in second.requests] == [
        ("ours", "Bearer secret")
    ]
    assert not any("authorization" in probe.headers for probe in second.probes)
    first.start()
    assert node_of(transport) == second.url


@pytest.mark.parametrize("was_listed", [True, False])
def test_links_name_the_node_that_works_unless_the_cluster_has_never_named_the_given_url(start_nodes, was_listed):
    first, second = start_nodes(2)
    first.listed = [first.url, second.url] if was_listed else [second.url]
    transport = connect(first)
    first.kill()
    second.version = "v2"
    second.listed = [second.url]
    assert node_of(transport) == second.url
    assert transport.url_for_links == (second.url if was_listed else first.url)


def test_a_write_whose_outcome_is_unknown_is_not_sent_again(start_nodes):
    first, second = start_nodes(2)
    transport = connect(first)
    first.rule = lambda request: first.kill()
    assert failure_of(transport, WRITE).outcome_unknown
    assert second.requests == []
    assert node_of(transport) == second.url


def test_the_current_address_gets_no_token_once_it_may_belong_to_another_cluster(start_nodes, monkeypatch):
    first, second = start_nodes(2)
    transport = connect(first)
    first.kill()
    assert node_of(transport) == second.url
    second.cluster = "theirs"
    monkeypatch.setattr(navigator, "TRUST_SECONDS", 0)
    error = failure_of(transport, WRITE)
    assert (error.code, error.outcome_unknown, len(second.requests)) == ("transport", False, 1)


def test_a_client_of_https_ignores_listed_urls_that_are_not_safe(start_nodes, tmp_path):
    authority = Authority(tmp_path)
    first, second = start_nodes(2, context=authority.issue())
    [plain] = start_nodes(1)
    first.listed = [plain.url, second.url.replace("//", "//user:password@"), "ftp://127.0.0.1", "https://[", second.url]
    transport = connect(first, ca_file=authority.file)
    assert transport._navigator._known.latest.urls == (second.url,)
    first.kill()
    assert (node_of(transport), plain.probes) == (second.url, [])


def test_a_malformed_list_is_ignored(start_nodes):
    first, second = start_nodes(2)
    transport = connect(first)
    first.rule = lambda request: (200, {"pico-nodes": "ours v2 soon"})
    transport.attempt(READ)
    first.kill()
    assert node_of(transport) == second.url


def test_a_client_whose_url_has_a_path_asks_for_no_list(start_nodes):
    first, _ = start_nodes(2)
    Client(f"{first.url}/a,b")._transport.attempt(READ)
    assert [(request.path, request.headers.get("pico-nodes")) for request in first.requests] == [("/a,b/orders", None)]


def test_clients_spread_over_the_other_nodes(start_nodes):
    first, *others = start_nodes(3)
    transports = [connect(first) for _ in range(30)]
    first.kill()
    assert collections.Counter(node_of(transport) for transport in transports).keys() == {node.url for node in others}


@pytest.mark.parametrize("join", [list, ", ".join])
def test_a_client_with_several_urls_starts_while_one_is_down(start_nodes, join):
    first, second = start_nodes(2)
    first.kill()
    assert {node_of(Client(join([first.url, second.url]))._transport, WRITE) for _ in range(8)} == {second.url}


@pytest.mark.parametrize(
    ("url", "problem"),
    [
        ([], "is empty"),
        ("http://127.0.0.1:1,https://127.0.0.1:2", "mix http and https"),
        (["http://127.0.0.1:1/a", "http://127.0.0.1:2/b"], "different paths"),
        (["http://127.0.0.1:1", "127.0.0.1:2"], "invalid server URL '127.0.0.1:2'"),
        ("http://127.0.0.1:1,127.0.0.1:2", "invalid server URL"),
        ("http://one,two", "invalid server URL"),
    ],
)
def test_an_invalid_list_is_rejected(url, problem):
    with pytest.raises(ValueError, match=problem):
        Client(url)


def test_other_clients_and_copies_in_the_process_know_the_list(start_nodes):
    first, second = start_nodes(2)
    copy = pickle.loads(pickle.dumps(connect(first)))
    first.kill()
    assert (node_of(copy), node_of(Client(first.url)._transport)) == (second.url, second.url)
    assert failure_of(Client(first.url, proxy="")._transport).code == "transport"


@pytest.mark.parametrize("request_", [POLL, WRITE], ids=["poll", "write"])
def test_a_request_to_a_frozen_node_is_given_up(start_nodes, quick_watch, request_):
    first, second = start_nodes(2)
    transport = connect(first)
    first.freeze()
    error = failure_of(transport, request_)
    assert (error.code, error.outcome_unknown, second.requests) == ("transport", request_.is_write, [])
    assert "the node has stopped responding" in str(error)
    assert transport.current_url == second.url


def test_a_cancel_ends_the_wait_for_a_check(start_nodes):
    nodes = start_nodes(2)
    for node in nodes:
        node.freeze()
    transport = Client([node.url for node in nodes])._transport
    scope = Scope()

    def read_in_scope():
        with entered(scope):
            transport.attempt(READ)

    with ThreadPoolExecutor() as pool:
        read = pool.submit(read_in_scope)
        wait_until(lambda: nodes[0].probes or nodes[1].probes)
        scope.cancel()
        assert isinstance(read.exception(WAIT_SECONDS_MAX / 2), Aborted)


def test_a_caller_that_cancels_each_call_early_gets_past_a_frozen_node(start_nodes, quick_watch, monkeypatch):
    monkeypatch.setattr(watch.Watch, "add", lambda *_: None)
    first, second = start_nodes(2)
    transport = connect(first)
    first.freeze()

    async def read_briefly():
        with contextlib.suppress(asyncio.TimeoutError):
            await asyncio.wait_for(in_thread(lambda: transport.attempt(READ)), 0.05)

    wait_until(lambda: asyncio.run(read_briefly()) or second.requests)
    assert transport.current_url == second.url


@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
def test_the_child_of_a_fork_has_the_list_and_notices_a_frozen_node(start_nodes, quick_watch):
    first, second = start_nodes(2)
    transport = connect(first)
    first.freeze()
    child = os.fork()
    if child == 0:
        has_moved = False
        try:
            has_moved = transport.call(POLL, lambda response: response.url).startswith(second.url)
        finally:
            os._exit(0 if has_moved else 1)
    assert os.waitpid(child, 0)[1] == 0
