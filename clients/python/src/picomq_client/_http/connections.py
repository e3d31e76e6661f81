"""The connections of one process, on urllib3.

This adds two things that urllib3 lacks: another thread can end a request that waits, and a failed one says whether it was sent.
"""

from __future__ import annotations

import contextlib
import contextvars
import functools
import http.client
import math
import socket
import threading
import time
import urllib.parse
from collections.abc import Mapping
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
#: A longer response is read in parts of this size.
PART_BYTES = 64 * 1024


class ConnectionFailure(Exception):
    """A request got no complete response."""

    def __init__(self, cause: BaseException, was_sent: bool) -> None:
        root = _root_cause(cause)
        super().__init__("timed out waiting for the server" if isinstance(root, TimeoutError) else str(root) or type(root).__name__)
        self.root = root
        self.was_sent = was_sent
        self.is_from_proxy = isinstance(cause, urllib3.exceptions.ProxyError)


class Attempt:
    """One request on one connection."""

    def __init__(self) -> None:
        #: Whether any of the request may have left the machine.
        self.has_sent = False
        #: The monotonic time at which the latest part of a long response has arrived.
        self.received_at = -math.inf
        self.is_given_up = False
        #: It keeps another thread from ending a later request on the same connection.
        self._lock = threading.Lock()
        self._socket: Any = None

    def give_up(self) -> None:
        """Makes the request fail, unless it has its response. Any thread may call it."""
        with self._lock:
            self.is_given_up = True
            if self._socket is not None:
                # The `shutdown` of a TLS socket would also discard state that the blocked thread is using.
                with contextlib.suppress(OSError):
                    socket.socket.shutdown(self._socket, socket.SHUT_RDWR)

    def use_socket(self, connection_socket: object) -> None:
        with self._lock:
            if self.is_given_up:
                raise ConnectionAbortedError
            # TLS through a proxy wraps the socket once more.
            self._socket = getattr(connection_socket, "socket", connection_socket)

    def release_socket(self) -> None:
        with self._lock:
            self._socket = None


#: urllib3 passes nothing from a request to its connection. A thread-local value would be shared by gevent's greenlets, and with a request
#: that a signal handler makes in the middle of another.
_current_attempt: contextvars.ContextVar[Attempt] = contextvars.ContextVar("picomq_attempt")


class _Response(http.client.HTTPResponse):
    def read(self, amt: int | None = None) -> bytes:
        """Notes the progress of a long download, so that a slow link is not taken for a frozen node."""
        if amt is not None or self.isclosed() or (self.length is not None and self.length <= PART_BYTES):
            return super().read(amt)
        attempt = _current_attempt.get()
        parts = []
        while part := super().read(PART_BYTES):
            parts.append(part)
            attempt.received_at = time.monotonic()
        if self.length:
            raise http.client.IncompleteRead(b"".join(parts), self.length)
        return b"".join(parts)


class _CancellableConnection(HTTPConnection):
    response_class = _Response

    def connect(self) -> None:
        # urllib3's own timeout for connecting would apply to the upload too.
        timeout: Any = self.timeout
        self.timeout = min(timeout, CONNECT_SECONDS_MAX)
        try:
            super().connect()
        finally:
            self.timeout = timeout

    def request(self, *args: Any, **kwargs: Any) -> None:
        if self.sock is None:
            self.connect()
        attempt = _current_attempt.get()
        attempt.use_socket(self.sock)
        attempt.has_sent = True
        super().request(*args, **kwargs)

    def getresponse(self) -> Any:
        try:
            return super().getresponse()
        finally:
            # urllib3 has read the body, and puts the connection back into the pool next.
            _current_attempt.get().release_socket()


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
        self, method: str, url: str, headers: Mapping[str, str], body: bytes | ChunkedBody | None, timeout: float, attempt: Attempt
    ) -> urllib3.BaseHTTPResponse:
        """Makes one attempt, and reads the whole response. It follows no redirect, because urllib3 would drop the token."""
        scope = current_scope()
        reset_token = set_variable(_current_attempt, attempt)
        try:
            with contextlib.nullcontext() if scope is None else scope.on_cancel(attempt.give_up):
                manager = self._manager_for(url)
                return manager.urlopen(method, url, headers=headers, body=body, timeout=timeout, redirect=False, retries=False)
        except (urllib3.exceptions.HTTPError, OSError) as error:
            if scope is not None:
                scope.raise_if_cancelled()
            cause = ConnectionAbortedError("the node has stopped responding") if attempt.is_given_up else error
            raise ConnectionFailure(cause, attempt.has_sent) from None
        finally:
            attempt.release_socket()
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
