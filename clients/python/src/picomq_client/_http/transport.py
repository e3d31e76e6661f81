"""Sends requests to the current node, with the token, and follows a cluster's redirects to the owner of a stream."""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import re
import ssl
import urllib.parse
from collections.abc import Callable, Mapping, Sequence
from typing import TypeVar

from .._concurrency.per_process import PerProcess
from .._concurrency.scope import Aborted
from .._errors import PicoError
from .connections import Attempt, ConnectionFailure, Connections
from .error_responses import error_of
from .messages import Request, Response
from .nodes.known_lists import known_list_of
from .nodes.navigator import Navigator
from .nodes.node_list import CLUSTER_HEADER
from .retries import Retries, RetryRule, retrying_for
from .short_timeouts import ShortTimeouts
from .tls import TlsOptions
from .tls_remedies import tls_remedy
from .urls import checked_urls, names_server, normalized, server_url_of, without_query

T = TypeVar("T")

Token = str | Callable[[], str] | None

TIMEOUT_SECONDS_DEFAULT = 30
REDIRECT_STATUSES = (307, 308)
REDIRECTS_MAX = 5
PRINTABLE_ASCII = re.compile(r"[!-~]+")


class Transport:
    def __init__(
        self,
        url: str | Sequence[str],
        token: Token,
        *,
        timeout: float | None,
        retry_for: float,
        ssl_context: ssl.SSLContext | None,
        ca_file: str | None,
        proxy: str | None,
    ) -> None:
        self.urls = checked_urls(url)
        #: Identifies the server, in messages and among clients. Requests go to `current_url`.
        self.url = ",".join(self.urls)
        self.timeout = TIMEOUT_SECONDS_DEFAULT if timeout is None else timeout
        #: None if the caller has chosen a timeout, or if no retry would follow a short one.
        self._short_timeouts = ShortTimeouts(retry_for) if timeout is None and retry_for > 0 else None
        self.retry_for = retry_for
        self.has_token_function = callable(token)
        self._token = token if token is None or callable(token) else _checked_token(token)
        self._tls = TlsOptions(ssl_context, ca_file)
        self._connections = PerProcess(functools.partial(Connections, self._tls, proxy))
        self._navigator = Navigator(self.urls, known_list_of(self.urls, self._tls, proxy), self._connections)
        self._retries = Retries(self.url)

    @property
    def current_url(self) -> str:
        return self._navigator.current

    @property
    def url_for_links(self) -> str:
        """A given URL that the cluster has never named may be a balancer's, and the only one that a web page can reach."""
        current = self.current_url
        current_as_given = (url for url in self.urls if normalized(url) == current)
        never_listed = (url for url in self.urls if not self._navigator.was_listed(normalized(url)))
        return next(current_as_given, None) or next(never_listed, current)

    @property
    def has_token(self) -> bool:
        return self._token is not None

    def close(self) -> None:
        self._connections.get().close()

    def call(self, request: Request, read: Callable[[Response], T], rule: RetryRule | None = None) -> T:
        """Sends the request until it succeeds, and returns what `read` makes of the response."""
        return self.repeat(lambda: read(self.attempt(request)), rule)

    def repeat(self, attempt: Callable[[], T], rule: RetryRule | None = None) -> T:
        """Calls `attempt` until it succeeds. Without a rule, temporary errors are retried for as long as the client says."""
        return self._retries.repeat(attempt, rule or retrying_for(self.retry_for))

    def attempt(self, request: Request) -> Response:
        """Makes one attempt. Raises `PicoError` unless it succeeds."""
        token = self._current_token(request)
        try:
            return self._follow_redirects(request, token)
        except PicoError as error:
            # The token may have expired on its way, and the token function may have a new one.
            if error.status != 401 or (renewed := self._current_token(request)) == token:
                raise
        return self._follow_redirects(request, renewed)

    def send_to_store(self, request: Request, url: str) -> Response:
        """Makes one attempt at a signed URL of the object store, without the token. Returns the response, whatever its status."""
        try:
            return self._send(request, url, request.headers, Attempt())
        except ConnectionFailure as failure:
            raise _error_of_failure(request, url, failure, self._tls) from None

    def _follow_redirects(self, request: Request, token: str | None) -> Response:
        response = self._send_to_current_node(request, token)
        redirect_count = 0
        while response.status in REDIRECT_STATUSES:
            if request.may_leave_cluster:
                token = None
            url = _redirect_target(response, has_token=token is not None)
            redirect_count += 1
            if redirect_count > REDIRECTS_MAX:
                # Nodes disagree about the owner for a moment while a stream moves.
                message = f"{request.method} {without_query(url)}: more than {REDIRECTS_MAX} redirects"
                raise PicoError(message, code="redirect", is_write=request.is_write, is_temporary=True)
            response = self.send_to_store(request, url) if request.may_leave_cluster else self._send_to_owner(request, url, token)
        if not 200 <= response.status < 300:
            raise error_of(response, has_token=token is not None)
        return response

    def _send_to_current_node(self, request: Request, token: str | None) -> Response:
        """A request that has not left the machine goes on to the next current node. That is safe for any kind, and is no retry."""
        failed_nodes: list[str] = []
        while True:
            node = self._navigator.choose()
            url = node + request.path
            try:
                return self._send_to_node(request, node, url, token, is_redirected=False)
            except Aborted:
                self._navigator.note_cancel(node)
                raise
            except ConnectionFailure as failure:
                failed_nodes.append(node)
                self._navigator.note_failure(node)
                if failure.was_sent or self._navigator.current in failed_nodes:
                    raise self._error_of_node(request, url, failure) from None

    def _send_to_owner(self, request: Request, url: str, token: str | None) -> Response:
        """After a failure, the retry asks the current node again, which knows the next owner."""
        node = server_url_of(url, request.path)
        try:
            return self._send_to_node(request, node, url, token, is_redirected=True)
        except ConnectionFailure as failure:
            self._navigator.note_failure(node)
            raise self._error_of_node(request, url, failure) from None

    def _error_of_node(self, request: Request, url: str, failure: ConnectionFailure) -> PicoError:
        """Once the client's TLS options have worked, a rejected certificate is one node's fault, and passes like any outage of a node."""
        error = _error_of_failure(request, url, failure, self._tls)
        error.is_temporary = error.is_temporary or self._retries.has_had_response
        return error

    def _send_to_node(self, request: Request, node: str, url: str, token: str | None, *, is_redirected: bool) -> Response:
        headers = {**request.headers, **self._navigator.headers_for(node, is_redirected=is_redirected)}
        if token is not None:
            headers["authorization"] = f"Bearer {token}"
        attempt = Attempt()
        watched = self._navigator.begin(node, attempt, is_harmless_if_late=request.is_harmless_if_late)
        try:
            response = self._send(request, url, headers, attempt)
        finally:
            self._navigator.end(watched)
        named_cluster = headers.get(CLUSTER_HEADER)
        if not self._navigator.accept_response(
            node, response.status, response.headers, named_cluster=named_cluster, is_current=not is_redirected
        ):
            raise ConnectionFailure(ConnectionAbortedError("another server has taken the node's address"), was_sent=True)
        return response

    def _current_token(self, request: Request) -> str | None:
        if not callable(self._token):
            return self._token
        try:
            token = self._token()
        except Exception as error:
            # The function may ask another service, whose outage is no reason to end a worker.
            message = f"the token function has raised {error!r}"
            raise PicoError(message, code="token_failed", is_write=request.is_write, is_temporary=True) from error
        return _checked_token(token)

    def _send(self, request: Request, url: str, headers: Mapping[str, str], attempt: Attempt) -> Response:
        """Raises `ConnectionFailure` if there is no response."""
        full_timeout = min(self.timeout, request.timeout or self.timeout)
        timing = contextlib.nullcontext(full_timeout) if self._short_timeouts is None else self._short_timeouts.attempt(request, url)
        with timing as short_timeout:
            timeout = request.wait + min(short_timeout, full_timeout)
            response = self._connections.get().send(request.method, url, headers, request.body, timeout, attempt)
        self._retries.note_response()
        response_headers = {name.lower(): value for name, value in response.headers.items()}
        return Response(request, without_query(url), response.status, response_headers, response.data)


def _error_of_failure(request: Request, url: str, failure: ConnectionFailure, tls: TlsOptions) -> PicoError:
    if failure.is_from_proxy and url.startswith("https:"):
        # The user's context plays no part in a tunnel's own handshake.
        tls = dataclasses.replace(tls, ssl_context=None)
    remedy = tls_remedy(failure.root, tls, is_from_proxy=failure.is_from_proxy)
    problem = str(failure) if remedy is None else f"{failure}; {remedy}"
    place = " at the proxy" if failure.is_from_proxy else ""
    return PicoError(
        f"{request.method} {without_query(url)} failed{place}: {problem}",
        code="transport",
        is_write=request.is_write,
        outcome_unknown=request.is_write and failure.was_sent,
        is_temporary=remedy is None or failure.was_sent,
    )


def _redirect_target(response: Response, has_token: bool) -> str:
    def refusal(problem: str) -> PicoError:
        request = response.request
        return PicoError(f"{request.method} {response.url}: {problem}", code="redirect", status=response.status, is_write=request.is_write)

    location = response.headers.get("location")
    if location is None:
        raise refusal("the redirect has no Location header")
    target = urllib.parse.urlsplit(urllib.parse.urljoin(response.url, location))
    if not names_server(target) or target.username is not None:
        raise refusal("the redirect does not lead to the URL of a server")
    if not has_token:
        return target.geturl()
    if response.url.startswith("https:") and target.scheme == "http":
        raise refusal(f"the redirect to http://{target.netloc} would send the token in clear text; give every node an https address")
    # A node adds a token of its own for clients that drop the header. It does not belong in the logs of proxies.
    parameters = [parameter for parameter in target.query.split("&") if not parameter.startswith("access_token=")]
    return target._replace(query="&".join(parameters)).geturl()


def _checked_token(token: str) -> str | None:
    """An empty token is none, and one from a file may end in a line break. The errors must not quote it."""
    if not isinstance(token, str):
        raise TypeError(f"the token is of type {type(token).__name__}; pass a str, or a function that returns one")
    token = token.strip()
    if token and not PRINTABLE_ASCII.fullmatch(token):
        raise ValueError("the token has a character that no token has, such as a space; pass only the token")
    return token or None
