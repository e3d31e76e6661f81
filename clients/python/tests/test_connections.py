"""Tokens, TLS, redirects, proxies, and the errors of requests."""

import asyncio
import signal
import subprocess
import threading
import time
from types import SimpleNamespace

import pytest

from picomq_client import Client, PicoError
from picomq_client._http.messages import Request, Response
from picomq_client._http.transport import _redirect_target
from support.node import PICO, Node, free_port
from support.proxy import LOSE_RESPONSE, PASS, first, respond
from support.servers import ForwardProxy, serving
from support.waiting import wait_until


@pytest.fixture(scope="module")
def secure(tmp_path_factory):
    """A node with TLS that requires tokens."""
    directory = tmp_path_factory.mktemp("secure")
    certificate = str(directory / "tls.crt")
    key = str(directory / "tls.key")
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2 -subj /CN=localhost"
    subprocess.run([*request.split(), "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out", certificate], check=True)
    token = subprocess.check_output([PICO, "auth", "generate"], text=True).strip()
    flags = ["--tls-cert", certificate, "--tls-key", key, "--auth", "required", "--auth-bootstrap-token", token]
    node = Node(directory / "node", *flags, scheme="https").start()

    def issue(name, *scope):
        connection = ["--admin-endpoint", node.admin_url, "--tls-ca", certificate, "--token", token]
        return subprocess.check_output([PICO, "admin", "tokens", "issue", name, *scope, *connection], text=True)

    def connect(token=token, **options):
        return Client(node.url, token, ca_file=certificate, **options)

    connect().queue("ready").create()
    yield SimpleNamespace(node=node, token=token, issue=issue, connect=connect)
    node.stop()


@pytest.fixture
def forward_proxy():
    with serving(ForwardProxy) as server:
        yield server


def test_each_role_works_over_tls_with_the_least_token(secure, name):
    secure.connect().queue(name).create()
    source = ["--stream", f"/{name}"]
    output = ["--prefix", f"/{name}/output/"]
    sender = secure.connect(secure.issue("sender", *source, "--op", "append")).queue(name)
    waiter = secure.connect(secure.issue("waiter", *source, *output, "--op", "view")).queue(name)
    result_token = secure.issue("result-worker", *source, *output, "--op", "read", "--op", "create", "--op", "append")

    ref = sender.send(20, output=True)
    secure.connect(lambda: result_token).queue(name).work(lambda job: job.step("add", lambda: job.json() + 1), until_empty=True)
    assert waiter.job(ref).result() == 21

    ref = sender.send(20, output=True)
    secure.connect(secure.issue("worker", *source, "--op", "read")).queue(name).work(lambda job: "stored", until_empty=True)
    assert waiter.job(ref).result() == "stored"

    with pytest.raises(PicoError) as caught:
        sender.work(print)
    assert caught.value.code == "permission_denied"


@pytest.mark.parametrize("token", [None, "", "wrong"])
def test_only_a_missing_token_gets_the_advice_to_pass_one(secure, token):
    with pytest.raises(PicoError) as caught:
        secure.connect(token).queue("ready").send(1)
    assert ("pass token= to Client" in str(caught.value)) == (not token)


def test_a_token_that_is_too_large_for_the_node_gets_that_cause(secure):
    with pytest.raises(PicoError, match="headers are too large"):
        secure.connect("t" * 20_000).queue("ready").send(1)


def test_a_signed_url_has_a_token_that_only_reads_its_stream(secure):
    backend = secure.connect()
    backend.stream("/signed").append("hello", create=True)
    address, _, token = backend.signed_url("/signed").partition("&access_token=")
    assert address == f"{secure.node.url}/signed?live=sse"
    page = secure.connect(token)
    assert [record.text for record in page.stream("/signed").read()] == ["hello"]
    with pytest.raises(PicoError) as caught:
        page.stream("/signed").append("more")
    assert caught.value.code == "permission_denied"


def test_a_signed_url_of_a_queue_cannot_receive_its_jobs(secure):
    backend = secure.connect()
    token = backend.signed_url("/ready").partition("&access_token=")[2]
    with pytest.raises(PicoError) as caught:
        secure.connect(token).queue("ready").work(print, until_empty=True)
    assert caught.value.code == "permission_denied"


def test_a_token_with_only_view_can_sign_a_url(secure):
    secure.connect().stream("/viewed").append("hello", create=True)
    viewer = secure.connect(secure.issue("url-signer", "--stream", "/viewed", "--op", "view"))
    token = viewer.signed_url("/viewed").partition("&access_token=")[2]
    assert [record.text for record in secure.connect(token).stream("/viewed").read()] == ["hello"]


def test_a_wrong_token_fails_without_a_retry_and_is_never_quoted(secure):
    with pytest.raises(PicoError) as caught:
        secure.connect("secret-but-wrong", retry_for=None).queue("ready").send(1)
    assert (caught.value.code, caught.value.outcome_unknown) == ("unauthenticated", False)
    assert "secret" not in str(caught.value)
    with pytest.raises(ValueError, match="pass only the token") as caught:
        Client(token="Bearer secret")
    assert "secret" not in str(caught.value)


def test_a_worker_outlasts_a_token_function_that_fails_for_a_while(secure, name):
    failures = []

    def read_token():
        if failures:
            raise failures.pop()
        return secure.token

    queue = secure.connect(read_token).queue(name)
    queue.create()
    job = queue.job(queue.send(1, output=True))
    queue.work(lambda job: failures.extend([ConnectionError("the vault is down")] * 3), until_empty=True)
    assert (job.result(), job.describe().attempts) == (None, 1)

    failures.append(KeyError("PICO_TOKEN"))
    with pytest.raises(PicoError, match=r"the token function has raised KeyError.*nothing was stored"):
        secure.connect(read_token, retry_for=0).queue(name).send(1)


def test_an_unknown_certificate_fails_without_a_retry(secure):
    queue = Client(secure.node.url, secure.token, retry_for=None).queue("ready")
    with pytest.raises(PicoError, match=r"certificate verify failed.*ca_file; nothing was stored"):
        queue.send(1)
    with pytest.raises(PicoError, match="ca_file"):
        queue.work(print)


def test_a_cancel_ends_a_wait_over_tls_and_the_client_goes_on(secure, name):
    queue = secure.connect().queue(name)
    queue.create()
    job = queue.job(queue.send(1, output=True))
    with pytest.raises(asyncio.TimeoutError):
        asyncio.run(asyncio.wait_for(job.result_async(), 0.3))
    assert job.cancel()


def test_a_forward_proxy_tunnels_tls_with_its_own_credentials(secure, forward_proxy):
    assert secure.connect(proxy=f"http://me:p%40ss@{forward_proxy.address}").queue("ready").describe().dead == 0
    [head] = forward_proxy.heads
    assert head.startswith(f"CONNECT 127.0.0.1:{secure.node.port}")
    assert "proxy-authorization: basic bwu6cebzcw==" in head


def test_the_proxy_of_the_environment_serves_all_but_loopback(node, queue, forward_proxy, monkeypatch):
    monkeypatch.setenv("http_proxy", forward_proxy.address)
    monkeypatch.setenv("no_proxy", "other.invalid")
    Client(node.url).queue(queue.name).send(1)
    assert forward_proxy.heads == []
    assert Client(f"http://pico.invalid:{node.port}").queue(queue.name).describe().ready == 1
    assert forward_proxy.heads[0].startswith(f"GET http://pico.invalid:{node.port}/_sys/queues/")


def test_a_redirect_keeps_the_token_and_the_body(start_proxy, pico, name):
    owner = start_proxy()
    other = start_proxy(lambda request: respond(307, location=f"{owner.url}{request.path}&access_token=short-lived"))
    Client(other.url, token="secret").stream(name).append("moved", create=True)
    [first_path] = [request.path for request in other.requests]
    assert first_path.startswith(f"/{name}?")
    assert [(request.path, request.headers["authorization"]) for request in owner.requests] == [(first_path, "Bearer secret")]
    assert [record.text for record in pico.stream(name).read()] == ["moved"]


def test_a_loop_of_redirects_is_retried(start_proxy, name):
    proxy = start_proxy(first(8, respond(307, location=f"/{name}")))
    assert Client(proxy.url).stream(name).create()


def test_a_redirect_never_sends_the_token_in_clear_text():
    response = Response(Request("GET", "/a"), "https://127.0.0.1/a", 307, {"location": "http://127.0.0.1/a"}, b"")
    with pytest.raises(PicoError, match="in clear text"):
        _redirect_target(response, has_token=True)


def test_a_redirect_to_an_invalid_port_is_rejected(start_proxy):
    proxy = start_proxy(lambda request: respond(307, location="http://127.0.0.1:port/chat"))
    with pytest.raises(PicoError, match="does not lead to the URL of a server"):
        Client(proxy.url, retry_for=0).stream("chat").create()


def test_a_request_from_a_signal_handler_does_not_change_the_outcome_of_the_interrupted_one(start_proxy, name):
    has_failed = threading.Event()

    def fail_to_connect(*_):
        signal.signal(signal.SIGUSR1, lambda *_: None)
        with pytest.raises(PicoError, match="nothing was stored"):
            Client(f"http://127.0.0.1:{free_port()}", retry_for=0).stream(name).create()
        has_failed.set()

    def interrupt(request):
        # A signal that arrives just before the thread blocks does not wake it.
        while not has_failed.wait(0.05):
            signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)
        return LOSE_RESPONSE

    previous = signal.signal(signal.SIGUSR1, fail_to_connect)
    try:
        with pytest.raises(PicoError) as caught:
            Client(start_proxy(interrupt).url, retry_for=0).stream(name).create()
    finally:
        signal.signal(signal.SIGUSR1, previous)
    assert caught.value.outcome_unknown


def test_a_retry_is_no_sooner_than_retry_after(start_proxy, queue):
    times = []
    limit_once = first(1, respond(429, '{"error": "rate_limited", "message": "slow down"}', retry_after="1"))
    proxy = start_proxy(lambda request: (times.append(time.monotonic()), limit_once(request))[-1])
    Client(proxy.url).queue(queue.name).describe()
    assert times[1] - times[0] >= 1


def test_the_urls_path_precedes_every_request(node, queue):
    # The admin listener serves the Pico protocol under this path.
    behind_prefix = Client(f"{node.admin_url}/pico/").queue(queue.name)
    job = behind_prefix.job(behind_prefix.send(1, output=True))
    behind_prefix.work(lambda job: "done", until_empty=True)
    assert job.result() == "done"


def test_a_refused_connection_names_the_address_and_has_stored_nothing():
    url = f"http://127.0.0.1:{free_port()}"
    with pytest.raises(PicoError, match=f"{url}/chat failed: .*refused; nothing was stored") as caught:
        Client(url, retry_for=0.1).stream("chat").append("hello")
    assert (caught.value.code, caught.value.status, caught.value.outcome_unknown) == ("transport", None, False)


def test_the_wrong_listener_or_scheme_is_named(node):
    with pytest.raises(PicoError, match="use the Pico listener"):
        Client(node.admin_url).queue("emails").create()
    with pytest.raises(PicoError, match="try http://"):
        Client(node.url.replace("http", "https"), retry_for=None).queue("emails").create()


@pytest.mark.parametrize(
    "call",
    [
        lambda pico: pico.stream("chat").append("hello"),
        lambda pico: pico.stream("chat").create(),
        lambda pico: pico.stream("chat").close(),
        lambda pico: pico.queue("emails").create(),
    ],
)
def test_a_gateways_page_is_not_taken_for_success(start_proxy, call):
    with pytest.raises(PicoError) as caught:
        call(Client(start_proxy(lambda request: respond(200, "<html>Back soon</html>")).url))
    assert (caught.value.code, caught.value.outcome_unknown) == ("malformed_answer", True)


def test_a_running_worker_outlasts_a_gateways_page(start_proxy, queue, start_worker):
    faults = [PASS, respond(200, "<html>Back soon</html>"), respond(404), respond(500)]
    proxy = start_proxy(lambda request: faults.pop(0) if faults else PASS)
    queue.send(1)
    start_worker(Client(proxy.url).queue(queue.name), print)
    wait_until(lambda: not faults)
    assert queue.job(queue.send(2, output=True)).result() is None


@pytest.mark.parametrize("url", ["127.0.0.1:4437", "ftp://host", "http://", "http://host:port", "http://me:secret@host", "http://host?a=1"])
def test_an_invalid_url_is_rejected(url):
    with pytest.raises(ValueError, match="URL") as caught:
        Client(url)
    assert "secret" not in str(caught.value)
