"""Starts a throwaway node, and gives a test its addresses."""

from __future__ import annotations

import itertools
import os
from collections.abc import Mapping, Sequence
from types import TracebackType

from .._client import Client
from .._concurrency.loops import awaitable
from .._durations import DAY, Seconds, checked_seconds
from ._executable import find_executable
from ._process import NodeProcess
from ._queues import empty_queues
from ._real_time import release_real_time, use_real_time

#: The nodes that this process has started. A stopped one stays here, because a test may use it as an outage.
started_urls: set[str] = set()


class TestPico:
    """A running node, which a `with` block stops at its end. The address of a listener that a flag has turned off is empty.

    Attributes:
        url: The URL of the Pico listener, for `Client(url)`.
        client: A client of this node.
        durable_streams_url: The URL of the Durable Streams listener.
        admin_url: The URL of the admin API, the dashboard and the metrics.
        kafka_address: The `host:port` of the Kafka listener.
        sqs_url: The endpoint for SQS clients.
    """

    # pytest would otherwise take it for a class of tests.
    __test__ = False

    def __init__(self, process: NodeProcess, addresses: Mapping[str, str], token: str | None) -> None:
        self.url = addresses["serving"]
        self.client = Client(self.url, token)
        self.durable_streams_url = addresses.get("durable streams", "")
        self.admin_url = addresses.get("admin", "")
        self.kafka_address = addresses.get("kafka", "")
        self.sqs_url = addresses["sqs"]
        self._process = process
        started_urls.add(self.url)
        use_real_time(self)

    def __repr__(self) -> str:
        return f"<TestPico {self.url}>"

    def purge_queues(self) -> None:
        """Discards the jobs, dead letters, schedules and remembered ids of every queue, even a protected one.

        The queues stay, with their settings, because an application may create them only once, when it is imported.

        Raises:
            RuntimeError: The node has failed. The message has its log.
        """
        self._process.raise_if_failed()
        empty_queues(self.client)

    def stop(self) -> None:
        """Ends the node and removes its data. It may be called again.

        Raises:
            RuntimeError: The node had failed by itself. The message has its log.
        """
        release_real_time(self)
        self.client.close()
        self._process.stop()
        self._process.raise_if_failed()

    purge_queues_async = awaitable(purge_queues)
    stop_async = awaitable(stop)

    def __enter__(self) -> TestPico:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None) -> None:
        self.stop()


def start_pico(
    *,
    flags: Sequence[str | os.PathLike[str]] = (),
    token: str | None = None,
    timeout: Seconds = 60,
    executable: str | os.PathLike[str] | None = None,
) -> TestPico:
    """Starts an empty node on free loopback ports, with its data in a temporary directory.

    The node ignores `PICO_*` variables and the config file. If `stop` is never called, the node and its data go when this process ends,
    even by `kill -9`. While it runs, every `Client` of this process ignores freezegun and time-machine, as the node does.

    Args:
        flags: Flags of `pico serve`, one word to an element, such as `["--kafka-partitions", "4"]`. They override the defaults.
        token: The token of `client`, for a node whose flags require one.
        timeout: How long the node may take to become ready.
        executable: The path of `pico`. The default is the variable `PICO_EXECUTABLE`, or else that of the installed wheel
            `picomq-server`, or else the first `pico` on the PATH that is PicoMQ.

    Raises:
        FileNotFoundError: The executable is missing, or is another program.
        RuntimeError: The node did not start. The message has its log.
        TimeoutError: The node was not ready in time.
    """
    words = _checked_flags(flags)
    seconds = checked_seconds("timeout", timeout, 0.001, DAY)
    process = NodeProcess(find_executable(executable, seconds), words)
    try:
        return TestPico(process, process.wait_until_ready(seconds), token)
    except BaseException:
        process.stop()
        raise


start_pico_async = awaitable(start_pico)


def _checked_flags(flags: Sequence[str | os.PathLike[str]]) -> list[str]:
    if isinstance(flags, str) or not isinstance(flags, Sequence) or not all(isinstance(word, str | os.PathLike) for word in flags):
        raise TypeError(f"flags is {flags!r}; pass a list with a str for each word, such as ['--kafka-partitions', '4']")
    words = [os.fspath(word) for word in flags]
    if "--protocol=ds" in words or ("--protocol", "ds") in itertools.pairwise(words):
        raise ValueError("--protocol ds would leave the client without a listener; omit it, and use durable_streams_url")
    return words
