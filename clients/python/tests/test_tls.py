"""Which certificates the client trusts, how often it loads them, and what it advises if it rejects one."""

import pickle
import re
import shutil
import ssl
import subprocess
import sys
import threading
import urllib.parse
from concurrent.futures import ThreadPoolExecutor

import pytest

from picomq_client import Client, PicoError
from picomq_client._concurrency.per_process import PerProcess
from support.certificates import Authority, server_context
from support.node import ROOT
from support.proxy import PASS, respond
from support.servers import ForwardProxy, gateway_to, serving


@pytest.fixture
def authority(tmp_path):
    return Authority(tmp_path / "first", key_usage="keyCertSign")


@pytest.fixture
def other_authority(tmp_path):
    return Authority(tmp_path / "other", key_usage="keyCertSign")


@pytest.fixture
def gateway(node, authority):
    Client(node.url).queue("over-tls").create()
    with serving(gateway_to(node.port), authority.issue()) as server:
        yield server


@pytest.fixture(params=["ca_file", "system", "ca_file and ssl_context"])
def trust(request, authority, monkeypatch):
    """The options of a client that trusts the authority."""
    if request.param == "system":
        monkeypatch.setenv("SSL_CERT_FILE", str(authority.file))
        return {}
    if request.param == "ca_file":
        return {"ca_file": authority.file}
    return {"ca_file": authority.file, "ssl_context": ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)}


@pytest.fixture
def loads(monkeypatch):
    """Gains an entry whenever a context loads certificates to trust."""
    contexts = []

    def counted(load):
        def count_and_load(context, *arguments):
            contexts.append(context)
            return load(context, *arguments)

        return count_and_load

    for method in ("load_verify_locations", "load_default_certs"):
        monkeypatch.setattr(ssl.SSLContext, method, counted(getattr(ssl.SSLContext, method)))
    return contexts


def connects(client):
    """Makes a request on a new connection."""
    client.close()
    return client.queue("over-tls").describe().ready == 0


def rejection(url, **options):
    """Returns the message of an error that is not retried."""
    with pytest.raises(PicoError, match="certificate verify failed") as caught:
        connects(Client(url, retry_for=None, **options))
    return str(caught.value)


def strict_context(ca_file):
    context = ssl.create_default_context(cafile=ca_file)
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    return context


def test_concurrent_connections_load_the_certificates_once(gateway, trust, loads):
    with ThreadPoolExecutor(10) as pool:
        assert all(pool.map(connects, [Client(gateway.url, **trust)] * 20))
    assert len(loads) == 1


def test_threads_that_race_for_a_clients_first_use_share_its_state():
    both_creating = threading.Barrier(2)
    state = PerProcess(lambda: [both_creating.wait()])
    with ThreadPoolExecutor(2) as pool:
        one, other = pool.map(PerProcess.get, [state, state])
    assert one is other


def test_a_client_without_tls_loads_no_certificates(node, gateway, trust, loads):
    assert connects(Client(node.url, **trust))
    assert loads == []


def test_the_target_of_a_redirect_shares_the_certificates(gateway, start_proxy, trust, loads):
    redirecting = start_proxy(lambda request: respond(307, location=gateway.url + request.path))
    with serving(gateway_to(urllib.parse.urlsplit(redirecting.url).port), gateway.context) as entrance:
        assert connects(Client(entrance.url, **trust))
    assert len(loads) == 1


def test_a_member_outlasts_a_node_with_a_wrong_certificate(node, pico, name, authority, start_proxy):
    pico.stream(name).append("a", create=True)
    misdirected = []

    def redirect_first_read(request):
        if request.method != "GET" or misdirected:
            return PASS
        misdirected.append(request)
        return respond(307, location=wrong.url + request.path)

    with serving(gateway_to(node.port), authority.issue("DNS:another-host")) as wrong:
        group = Client(start_proxy(redirect_first_read).url, ca_file=authority.file).group(name)
        with group.consume(name, follow=False) as consumer:
            assert [record.text for record in consumer] == ["a"]
    assert len(misdirected) == 1


@pytest.mark.parametrize("is_tunnel", [True, False])
def test_an_https_proxy_shares_the_certificates(node, gateway, trust, loads, is_tunnel):
    with serving(ForwardProxy, gateway.context) as proxy:
        client = Client(gateway.url if is_tunnel else node.url, proxy=proxy.url, **trust)
        assert all(connects(client) for _ in range(3))
    assert len(proxy.heads) == 3
    assert len(loads) == (2 if is_tunnel and "ssl_context" in trust else 1)


def test_a_client_that_has_used_tls_can_be_sent_to_another_process(gateway, authority):
    client = Client(gateway.url, ca_file=authority.file)
    assert connects(client)
    assert connects(pickle.loads(pickle.dumps(client)))


def test_a_client_follows_the_rotation_of_its_authority(gateway, authority, other_authority, trust, loads):
    client = Client(gateway.url, retry_for=0, **trust)
    assert connects(client)
    gateway.context = other_authority.issue()
    with pytest.raises(PicoError, match="certificate verify failed"):
        connects(client)
    shutil.copy(other_authority.file, authority.file)
    # This uses the pool from before the rotation.
    assert client.queue("over-tls").describe().ready == 0
    assert connects(client)
    assert len(loads) == 2


def test_an_authority_that_is_removed_from_the_file_is_no_longer_trusted(gateway, authority, other_authority):
    client = Client(gateway.url, ca_file=authority.file, retry_for=0)
    assert connects(client)
    other_authority.file.replace(authority.file)
    with pytest.raises(PicoError, match="certificate verify failed"):
        connects(client)


@pytest.mark.parametrize("damage", [lambda file: file.unlink(), lambda file: file.write_text("")], ids=["missing", "empty"])
def test_a_file_that_is_being_replaced_is_a_temporary_error(gateway, authority, damage):
    client = Client(gateway.url, ca_file=authority.file, retry_for=0)
    certificate = authority.file.read_text()
    damage(authority.file)
    with pytest.raises(PicoError, match=r"cannot load ca_file .*ca\.crt.*in PEM") as caught:
        connects(client)
    assert caught.value.is_temporary
    authority.file.write_text(certificate)
    assert connects(client)


def test_an_authority_without_key_usage_works_as_ca_file_and_is_explained_elsewhere(gateway, tmp_path, monkeypatch):
    plain = Authority(tmp_path / "plain")
    gateway.context = plain.issue()
    assert connects(Client(gateway.url, ca_file=plain.file))

    context = strict_context(plain.file)
    message = rejection(gateway.url, ssl_context=context, ca_file=plain.file)
    assert re.search(r"key usage.*verify_flags &= ~ssl.VERIFY_X509_STRICT", message)
    assert "ca_file" not in message
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    assert connects(Client(gateway.url, ssl_context=context))

    monkeypatch.setenv("SSL_CERT_FILE", str(plain.file))
    if sys.version_info >= (3, 13):
        assert re.search(r"key usage.*strict checks.*as ca_file", rejection(gateway.url))
    else:
        assert connects(Client(gateway.url))


def test_an_authority_that_may_not_sign_certificates_is_rejected(gateway, tmp_path):
    unfit = Authority(tmp_path / "unfit", key_usage="digitalSignature")
    gateway.context = unfit.issue()
    assert "replace the faulty one" in rejection(gateway.url, ca_file=unfit.file)


@pytest.mark.parametrize(
    ("fault", "remedy"),
    [({"last_year": 2021}, "renew the certificate"), ({"first_year": 2119}, "check the clocks"), ({"names": "DNS:a.test"}, "use a host")],
)
def test_a_faulty_certificate_of_a_trusted_authority_gets_its_own_remedy(gateway, authority, trust, fault, remedy):
    gateway.context = authority.issue(**fault)
    message = rejection(gateway.url, **trust)
    assert remedy in message
    assert "ca_file" not in message


def test_a_common_name_does_not_count_as_a_host_name(gateway, authority):
    assert "subjectAltName" in rejection(gateway.url.replace("127.0.0.1", "localhost"), ca_file=authority.file)


def test_the_remedy_for_a_wrong_authority_fits_the_given_option(gateway, authority, other_authority, monkeypatch):
    # Both options replace the system's certificates.
    monkeypatch.setenv("SSL_CERT_FILE", str(authority.file))
    assert f"missing from '{other_authority.file}'" in rejection(gateway.url, ca_file=other_authority.file)
    assert "your ssl_context lacks" in rejection(gateway.url, ssl_context=strict_context(other_authority.file))


def test_a_rejection_says_whether_the_certificate_is_the_proxys(gateway, authority, other_authority):
    with serving(ForwardProxy, other_authority.issue()) as proxy:
        message = rejection(gateway.url, proxy=proxy.url, ssl_context=strict_context(authority.file))
        assert re.search(r"at the proxy.*as ca_file", message)
        assert "the proxy" not in rejection(gateway.url, proxy=proxy.url, ca_file=other_authority.file)


def test_a_context_without_verification_also_accepts_the_proxy(gateway):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    with serving(ForwardProxy, gateway.context) as proxy, pytest.warns(match="Unverified HTTPS request"):
        assert connects(Client(gateway.url, proxy=proxy.url, ssl_context=context))


def test_the_manuals_certificate_passes_the_strict_checks(gateway, tmp_path):
    [recipe] = re.findall(r"^openssl req (?:.*\\\n)*.*", (ROOT / "docs/operate/tls.md").read_text(), re.MULTILINE)
    subprocess.run(["sh", "-c", recipe], cwd=tmp_path, check=True)
    gateway.context = server_context(tmp_path)
    assert connects(Client(gateway.url, ssl_context=strict_context(tmp_path / "tls.crt")))
