"""Clients that were given one node of three real ones, and outlive it."""

import contextlib
import os
import signal
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from picomq_client import Client
from support.commands import HANDLERS, has_ended, run_quick_job
from support.long_run import in_long_run
from support.node import Node
from support.waiting import WAIT_SECONDS_MAX, wait_until

STREAM_COUNT = 6


@pytest.fixture
def nodes(tmp_path, postgres):
    # The tests' Postgres runs without fsync.
    stores = ["--meta-url", postgres.create_database(), "--wal", "meta?allowUnsafe=true", "--storage", f"1@file://{tmp_path / 'objects'}"]
    with contextlib.ExitStack() as cleanups:
        nodes = []
        for number in (1, 2, 3):
            nodes.append(Node(tmp_path / f"node-{number}", "--node-id", str(number), *stores).start())
            cleanups.callback(nodes[-1].stop)
        wait_until(lambda: all(node.url in nodes[0].listed_nodes() for node in nodes))
        yield nodes


@pytest.mark.parametrize("fault", [signal.SIGKILL, in_long_run(signal.SIGSTOP), in_long_run(signal.SIGTERM)])
def test_every_feature_goes_on_at_another_node(nodes, name, start_worker, start_command, fault):
    pico = Client(nodes[0].url, retry_for=WAIT_SECONDS_MAX)
    # With several streams, each node owns some.
    streams = [pico.stream(f"{name}-{number}") for number in range(STREAM_COUNT)]
    for stream in streams:
        stream.append("before", create=True)
    readers = [stream.read(follow=True) for stream in streams]
    assert [next(reader).text for reader in readers] == ["before"] * STREAM_COUNT

    slow_queue = pico.queue(f"{name}-slow")
    slow_queue.create(lease=600)
    has_started = threading.Event()
    may_end = threading.Event()

    def wait_for_end(job):
        has_started.set()
        may_end.wait(WAIT_SECONDS_MAX)
        return job.attempt

    worker = start_worker(slow_queue, wait_for_end)
    slow_job = slow_queue.job(slow_queue.send(None, output=True))
    assert has_started.wait(WAIT_SECONDS_MAX)

    queue = pico.queue(name)
    queue.create(lease=600)
    start_command(HANDLERS, "--processes", "1", url=nodes[0].url)
    first_process = run_quick_job(queue)

    def consume():
        handled = set()
        with pico.group(name).consume([stream.name for stream in streams]) as consumer:
            for record in consumer:
                handled.add((consumer.stream, record.text))
                if len(handled) == 2 * STREAM_COUNT:
                    break
        return handled

    with ThreadPoolExecutor(STREAM_COUNT + 2) as pool:
        reads = [pool.submit(next, reader) for reader in readers]
        consumed = pool.submit(consume)
        result = pool.submit(slow_job.result, timeout=WAIT_SECONDS_MAX)
        nodes[0].send_signal(fault)
        for stream in streams:
            stream.append("after")
        may_end.set()
        assert [read.result(WAIT_SECONDS_MAX).text for read in reads] == ["after"] * STREAM_COUNT
        assert consumed.result(WAIT_SECONDS_MAX) == {(stream.name, text) for stream in streams for text in ("before", "after")}
        assert result.result() == 1
    assert [[record.text for record in stream.read()] for stream in streams] == [["before", "after"]] * STREAM_COUNT
    worker.stop()

    # Its replacement has never reached the node at its URL.
    os.kill(first_process, signal.SIGTERM)
    wait_until(lambda: has_ended(first_process))
    assert run_quick_job(queue) != first_process


@pytest.mark.long
def test_a_worker_that_restarts_itself_keeps_the_list(nodes, name, start_command, read_log):
    queue = Client(nodes[1].url, retry_for=WAIT_SECONDS_MAX).queue(name)
    queue.create(lease=600)
    command = start_command(HANDLERS, url=nodes[0].url)
    run_quick_job(queue)
    nodes[0].stop()
    command.send_signal(signal.SIGHUP)
    wait_until(lambda: read_log().count("working on") == 2)
    assert run_quick_job(queue) == command.pid
