"""The entry point of the package."""

from __future__ import annotations

import functools
import math
import os
import ssl
from collections.abc import Callable, Mapping, Sequence
from types import TracebackType
from typing import TYPE_CHECKING, Any, TypeVar

from ._appends import Appender
from ._concurrency.loops import awaitable
from ._concurrency.per_process import PerProcess
from ._durations import DAY, Seconds, checked_seconds
from ._group.group import Group
from ._http.transport import Transport
from ._listing import Listing, checked_page_size
from ._new_jobs import Inject, checked_inject
from ._paths import GROUPS_PATH, QUEUES_PATH, is_under_prefix
from ._queue.queue import Queue
from ._result_waits import ResultWaits
from ._sender import Sender
from ._signing import sign_event_stream_url
from ._stream import Stream
from ._topic.listed_stream import ListedStream, read_listed_stream
from ._value_types import Body
from ._worker.options import Handler, WorkOptions
from ._worker.running import run_worker, run_worker_async

if TYPE_CHECKING:
    from typing_extensions import Unpack

T = TypeVar("T")


class Client:
    """A client of one PicoMQ node or cluster. It sends no request until it is used.

    Create one when the program starts, and share it. It is safe to use from any thread or event loop, and in the children of a `fork`.

    Args:
        url: The Pico listener of a node, or a load balancer in front of several. Once the client has reached a cluster, it goes on at
            another node if its own fails. To start while a node is down, pass a list of URLs, or a text with commas between them.
        token: A token, or a function that returns the current one. The function is called for every request, from any thread. If it raises,
            the request is retried as in an outage, and finally fails with the code `token_failed`.
        timeout: How long a request waits for its response. The default is 30 s, but reads, sends and appends first get 12 s and then
            24 s, plus time for a large body, so that they soon get past a frozen node.
        retry_for: How long a call is retried after its first failure, or None for no limit. Workers, results and readers that follow
            a stream outlast any outage.
        ca_file: A file with the certificates to trust, in place of those of the system.
        ssl_context: Gives full control of TLS, for example for a client certificate.
        proxy: The URL of a forward proxy, or an empty text for none. The default follows `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`,
            except for loopback addresses.
        inject: Adds headers to each job that is sent, as `opentelemetry.propagate.inject` does. It is called with an empty dict, and sees
            the sender's context variables. What it sets replaces the job's headers of those names. If it raises, so does the call, and
            nothing is sent. It is not called for schedules or appends.
    """

    def __init__(
        self,
        url: str | Sequence[str] = "http://127.0.0.1:4437",
        token: str | Callable[[], str] | None = None,
        *,
        timeout: Seconds | None = None,
        retry_for: Seconds | None = 60,
        ca_file: str | os.PathLike[str] | None = None,
        ssl_context: ssl.SSLContext | None = None,
        proxy: str | None = None,
        inject: Inject | None = None,
    ) -> None:
        if ca_file is not None and not os.path.isfile(ca_file):
            raise FileNotFoundError(f"ca_file {os.fspath(ca_file)!r} does not exist; pass the path of a file with certificates in PEM")
        self._transport = Transport(
            url,
            token,
            timeout=None if timeout is None else checked_seconds("timeout", timeout, 0.001, DAY),
            retry_for=math.inf if retry_for is None else checked_seconds("retry_for", retry_for),
            ssl_context=ssl_context,
            ca_file=None if ca_file is None else os.fspath(ca_file),
            proxy=proxy,
        )
        self._inject = checked_inject(inject)
        self._appender = Appender(self._transport)
        self._sender = Sender(self._transport, self._appender)
        self._result_waits = PerProcess(functools.partial(ResultWaits, self._transport))

    def __repr__(self) -> str:
        return f"<Client {self._transport.url}>"

    def queue(self, name: str) -> Queue[Body]:
        """Returns the handle of a queue, without a request. To type its jobs, write `emails: Queue[Email] = client.queue("emails")`."""
        return Queue(self._transport, self._sender, self._result_waits, name, self._inject)

    def list_queues(self, *, prefix: str = "", starts_with: str = "", page_size: int | None = None) -> Listing[str]:
        """Lists the names of the queues, in byte order. Use the result with `for`, or with `async for`.

        Args:
            prefix: Lists only this name and those below it. It covers whole segments, so `acme` covers `acme/mail` but not `acme2`.
            starts_with: Lists only the names that begin with this text, in place of `prefix`.
            page_size: The most names that one request fetches, up to 1,000.
        """
        return self._list(QUEUES_PATH, str, str, prefix, starts_with, page_size)

    def group(self, name: str) -> Group:
        """Returns the handle of a consumer group, without a request."""
        return Group(self._transport, name)

    def list_groups(self, *, prefix: str = "", starts_with: str = "", page_size: int | None = None) -> Listing[str]:
        """Like `list_queues`, for consumer groups."""
        return self._list(GROUPS_PATH, str, str, prefix, starts_with, page_size)

    def _list(
        self, path: str, read: Callable[[Any], T], name_of: Callable[[T], str], prefix: str, starts_with: str, page_size: int | None
    ) -> Listing[T]:
        for name, value in (("prefix", prefix), ("starts_with", starts_with)):
            if not isinstance(value, str):
                raise TypeError(f"{name} is {value!r}; pass a str")
        if prefix and starts_with:
            raise ValueError("prefix cannot be combined with starts_with; pass one of them")
        query: dict[str, object] = {"prefix": prefix or starts_with, "limit": checked_page_size(page_size)}
        return Listing(self._transport, path, [query], "items", read, keeps=lambda item: is_under_prefix(prefix, name_of(item)))

    def stream(self, name: str) -> Stream:
        """Returns the handle of a stream or a topic, without a request. The leading slash of the name is optional."""
        return Stream(self._transport, self._appender, name)

    def topic(self, name: str) -> Stream:
        """The same as `stream`. Pass `partitions` or `segments` to the handle's `create` or `ensure`."""
        return self.stream(name)

    def list_streams(self, *, prefix: str = "", starts_with: str = "", page_size: int | None = None) -> Listing[ListedStream]:
        """Like `list_queues`, for streams and topics. Their names begin with a slash."""
        return self._list("/", read_listed_stream, lambda stream: stream.name, prefix, starts_with, page_size)

    def signed_url(self, name: str, *, ttl: Seconds = 600, public_url: str | None = None) -> str:
        """Returns a URL with which a page's `EventSource` can follow one stream or topic from its start.

        The client's own token needs `view` on the stream. If the server runs without auth, the URL has no token.

        Args:
            ttl: How long the URL is valid, a day at most.
            public_url: The server's URL as the page reaches it. The default is the client's, or another node if that was a node's and
                has failed.
        """
        return sign_event_stream_url(self._transport, name, ttl, public_url)

    signed_url_async = awaitable(signed_url)

    def work(self, handlers: Mapping[str, Handler], *, fair: bool = False, **options: Unpack[WorkOptions]) -> None:
        """Like `Queue.work`, for several queues in order of priority: a free slot goes to the first that has a job ready.

        Args:
            handlers: The name of each queue with its handler, the most urgent first, as in `{"urgent": send, "bulk": send}`.
            fair: Gives each free slot to the queue with the fewest jobs running in this worker instead, so that no queue starves.
                Equals take turns.
            options: Those of `Queue.work`: `concurrency`, `until_empty`, `until_idle`, `timeout`, `cancel_coroutines`, `lease`,
                `sleep_after`, `around`, `on_error`, `stop` and `handle_signals`. The queues share the slots, and one stop ends the work on
                all of them. If one is deleted, `on_error` gets a `PicoError` with None, and the worker serves the others.
        """
        run_worker(self._transport, handlers, options, fair=fair)

    async def work_async(self, handlers: Mapping[str, Handler], *, fair: bool = False, **options: Unpack[WorkOptions]) -> None:
        """Like `work`, but runs on the caller's event loop, as `Queue.work_async` does."""
        await run_worker_async(self._transport, handlers, options, fair=fair)

    def close(self) -> None:
        """Closes the idle connections. The client opens new ones if it is used again."""
        self._transport.close()

    def __enter__(self) -> Client:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None) -> None:
        self.close()
