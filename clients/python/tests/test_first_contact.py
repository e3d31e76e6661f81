"""What a client says when it cannot reach its server."""

import traceback

import pytest

from picomq_client import Client, PicoError
from picomq_client._http import retries
from support.node import free_port


def test_a_client_that_has_never_connected_says_so_once_before_its_first_retry(own_node, name, caplog, monkeypatch):
    messages_at_pauses = []

    def pause(seconds):
        messages_at_pauses.append(list(caplog.messages))
        if len(messages_at_pauses) == 3:
            own_node.start()

    own_node.stop()
    monkeypatch.setattr(retries, "pause", pause)
    Client(own_node.url, retry_for=None).queue(name).create()
    [notice] = messages_at_pauses[0]
    assert notice.startswith(f"waiting for PicoMQ at {own_node.url}, and retrying")
    assert notice.endswith('; start a node with "pico serve", or check the URL')
    assert messages_at_pauses[2] == [notice]


def test_a_later_outage_does_not_suggest_starting_a_node(own_node, name, caplog):
    queue = Client(own_node.url, retry_for=0.3).queue(name)
    queue.create()
    own_node.stop()
    with pytest.raises(PicoError):
        queue.describe()
    assert "start a node" not in caplog.text


def test_a_client_without_retries_only_raises(name, caplog):
    with pytest.raises(PicoError):
        Client(f"http://127.0.0.1:{free_port()}", retry_for=0).queue(name).create()
    assert caplog.messages == []


@pytest.mark.parametrize("call", [lambda queue: queue.send(1), lambda queue: queue.work(print), lambda queue: list(queue.jobs())])
def test_the_error_for_a_missing_queue_has_the_frame_of_its_caller(pico, name, call):
    with pytest.raises(PicoError, match="there is no queue") as caught:
        call(pico.queue(name))
    assert (__file__, "<lambda>") in [(frame.filename, frame.name) for frame in traceback.extract_tb(caught.tb)]
