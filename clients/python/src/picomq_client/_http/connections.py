"""The connections of one process, on urllib3.

This adds two things that urllib3 lacks: a request can be cancelled while it waits, and a failed one says whether it was sent.
"""

from __future__ import annotations

import contextlib
import contextvars
import functools
import socket
import urllib.parse
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

import urllib3
from urllib3.connection import HTTPConnection, HTTPSConnection

from .._concurrency.scope import current_scope
from .._concurrency.variables import reset_variable, set_variable
from .messages import ChunkedBody
from .proxy_environment import proxy_for
from .tls import TlsContexts, TlsOptions

#: Each host's pool keeps this many connections. More can be in use, and are closed afterwards.
IDLE_CONNECTIONS_MAX = 1024
HOSTS_MAX = 100
#: A host that has vanished must not hold a request for the whole of its timeout.
CONNECT_SECONDS_MAX = 5
SMALL_BODY_BYTES_MAX = 64 * 1024


class ConnectionFailure(Exception):
    """A request got no complete response."""

    def __init__(self, cause: BaseException, was_sent: bool) -> None:
        root = _root_cause(cause)
        super().__init__("timed out waiting for the server" if isinstance(root, TimeoutError) else str(root) or type(root).__name__)
        self.root = root
        self.was_sent = was_sent
        self.is_from_proxy = isinstance(cause, urllib3.exceptions.ProxyError)


@dataclass
class _Attempt:
    #: Whether any of the request may have left the machine.
    has_sent: bool = False


#: urllib3 passes nothing from a request to its connection. A thread-local value would be shared by gevent's greenlets, and with a request
#: that a signal handler makes in the middle of another.
_current_attempt: contextvars.ContextVar[_Attempt] = contextvars.ContextVar("picomq_attempt")


class _CancellableConnection(HTTPConnection):
    def request(self, *args: Any, **kwargs: Any) -> None:
        if self.sock is None:
            self.connect()
        with self._cancellable():
            _current_attempt.get().has_sent = True
            super().request(*args, **kwargs)

    def getresponse(self) -> Any:
        with self._cancellable():
            return super().getresponse()

    @contextlib.contextmanager
    def _cancellable(self) -> Iterator[None]:
        scope = current_scope()
        if scope is None:
            yield
            return
        # TLS through a proxy wraps the socket once more.
        raw_socket: Any = getattr(self.sock, "socket", self.sock)

        def wake_thread() -> None:
            # The `shutdown` of a TLS socket would also discard state that the blocked thread is using.
            with contextlib.suppress(OSError):
                socket.socket.shutdown(raw_socket, socket.SHUT_RDWR)

        with scope.on_cancel(wake_thread):
            yield


class _CancellableTlsConnection(_CancellableConnection, HTTPSConnection):
    def __init__(self, *args: Any, contexts: TlsContexts, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._contexts = contexts

    def connect(self) -> None:
        # A pool outlives a change of the certificates, so each handshake asks for the current ones.
        self.ssl_context = self._contexts.for_server()
        if self.proxy_config is not None and self._tunnel_scheme == "https":
            self.proxy_config = self.proxy_config._replace(ssl_context=self._contexts.for_tunnel())
        super().connect()


class _Pool(urllib3.HTTPConnectionPool):
    ConnectionCls = _CancellableConnection


class _TlsPool(urllib3.HTTPSConnectionPool):
    ConnectionCls = _CancellableTlsConnection


class Connections:
    def __init__(self, tls: TlsOptions, proxy: str | None) -> None:
        self._options: dict[str, Any] = {
            "num_pools": HOSTS_MAX,
            "maxsize": IDLE_CONNECTIONS_MAX,
            # urllib3 takes the mode of verification from it.
            "ssl_context": tls.ssl_context,
        }
        self._pool_classes: dict[str, Any] = {"http": _Pool, "https": functools.partial(_TlsPool, contexts=TlsContexts(tls))}
        self._proxy = proxy
        self._managers_by_origin: dict[tuple[str, str], urllib3.PoolManager] = {}

    def send(
        self, method: str, url: str, headers: Mapping[str, str], body: bytes | ChunkedBody | None, timeout: float
    ) -> urllib3.BaseHTTPResponse:
        """Makes one attempt, and reads the whole response. It follows no redirect, because urllib3 would drop the token."""
        # urllib3 applies the timeout for connecting to the upload too.
        is_large = body is not None and len(body) > SMALL_BODY_BYTES_MAX
        timeouts = urllib3.Timeout(connect=timeout if is_large else min(timeout, CONNECT_SECONDS_MAX), read=timeout)
        attempt = _Attempt()
        reset_token = set_variable(_current_attempt, attempt)
        try:
            return self._manager_for(url).urlopen(method, url, headers=headers, body=body, timeout=timeouts, redirect=False, retries=False)
        except (urllib3.exceptions.HTTPError, OSError) as error:
            scope = current_scope()
            if scope is not None:
                scope.raise_if_cancelled()
            raise ConnectionFailure(error, attempt.has_sent) from None
        finally:
            reset_variable(_current_attempt, reset_token)

    def close(self) -> None:
        """Closes the idle connections. Those in use are closed when their requests end."""
        self._managers_by_origin = {}

    def _manager_for(self, url: str) -> urllib3.PoolManager:
        parts = urllib.parse.urlsplit(url)
        origin = (parts.scheme, parts.netloc)
        manager = self._managers_by_origin.get(origin)
        if manager is None:
            manager = self._create_manager(proxy_for(parts) if self._proxy is None else self._proxy)
            manager = self._managers_by_origin.setdefault(origin, manager)
        return manager

    def _create_manager(self, proxy: str) -> urllib3.PoolManager:
        manager: urllib3.PoolManager
        if proxy == "":
            manager = urllib3.PoolManager(**self._options)
        else:
            proxy_url = urllib3.util.parse_url(proxy if "://" in proxy else f"http://{proxy}")
            credentials = None if proxy_url.auth is None else urllib.parse.unquote(proxy_url.auth)
            proxy_headers = urllib3.make_headers(proxy_basic_auth=credentials)
            manager = urllib3.ProxyManager(proxy_url._replace(auth=None).url, proxy_headers=proxy_headers, **self._options)
        manager.pool_classes_by_scheme = self._pool_classes
        return manager


def _root_cause(error: BaseException) -> BaseException:
    """urllib3 wraps the system's error, whose text is the useful one, in several of its own."""
    while not isinstance(error, OSError):
        inner = error.__cause__ or next((argument for argument in error.args if isinstance(argument, BaseException)), None)
        if inner is None:
            break
        error = inner
    return error
