"""Purging a queue, discarding its results and deleting it, also when requests or responses are lost."""

from datetime import datetime, timedelta, timezone

import pytest

from picomq_client import Client, DiscardedResults, JobError, PicoError
from support.dead_letters import send_dead_letters
from support.node import free_port
from support.proxy import DROP, HANG, LOSE_RESPONSE, PASS, first, respond

UNAVAILABLE = respond(503, '{"error": "unavailable", "message": "the queue is moving"}')
INTERNAL_ERROR = respond(500, '{"error": "internal", "message": "the queue cannot be loaded"}')


def is_delete(request):
    return request.method == "DELETE"


def test_purge_discards_either_the_jobs_or_the_dead_letters(queue):
    send_dead_letters(queue, [1])
    queue.send_many([2, 3])
    assert queue.purge() == 2
    kept = queue.send(4)
    assert queue.purge(dead=True) == 1
    assert [job.ref for job in queue.jobs()] == [kept]


def test_discard_results_removes_only_those_before_the_time(queue):
    ref = queue.send(1, output=True)
    queue.work(lambda job: "x" * 70_000, until_empty=True)
    now = datetime.now(timezone.utc)
    assert queue.discard_results(before=now - timedelta(hours=1)) == DiscardedResults(0, ())
    assert queue.discard_results(before=now + timedelta(seconds=1)).discarded_bytes > 0
    with pytest.raises(JobError, match="discarded"):
        queue.job(ref).result()


def test_discard_results_reports_a_missing_queue(pico, name):
    with pytest.raises(PicoError) as caught:
        pico.queue(f"{name}-missing").discard_results(before=datetime.now(timezone.utc))
    assert caught.value.code == "not_found"


@pytest.mark.parametrize(("before", "error"), [(3600, TypeError), (datetime.fromisoformat("2020-01-31"), ValueError)])
def test_discard_results_needs_a_time_with_a_zone(queue, before, error):
    with pytest.raises(error, match="before is"):
        queue.discard_results(before=before)


@pytest.mark.parametrize(
    ("fault", "code", "jobs_left"),
    [
        (LOSE_RESPONSE, "unknown_outcome", 0),
        ({"kind": "cut", "bodyBytes": 3}, "unknown_outcome", 0),
        (DROP, "unknown_outcome", 1),
        (respond(503), "unavailable", 1),
        (respond(504), "unavailable", 1),
        (respond(500, '{"error": "unknown_outcome", "message": "no response from the owner"}'), "unknown_outcome", 1),
        (respond(200, "<html>"), "malformed_answer", 1),
    ],
)
def test_a_purge_that_may_have_taken_effect_is_not_repeated(queue, start_proxy, fault, code, jobs_left):
    queue.send(1)
    proxy = start_proxy(first(1, fault))
    with pytest.raises(PicoError, match="a second purge would discard") as caught:
        Client(proxy.url).queue(queue.name).purge()
    assert (caught.value.code, caught.value.outcome_unknown, caught.value.is_temporary) == (code, True, False)
    assert (len(proxy.requests), queue.describe().ready) == (1, jobs_left)


def test_a_purge_that_outlasts_the_timeout_is_not_repeated(queue, start_proxy):
    queue.send(1)
    with pytest.raises(PicoError) as caught:
        Client(start_proxy(first(1, HANG)).url, timeout=0.3).queue(queue.name).purge()
    assert (caught.value.outcome_unknown, queue.describe().ready) == (True, 1)


@pytest.mark.parametrize("fault", [UNAVAILABLE, respond(429, retry_after="0")])
def test_a_purge_that_was_turned_away_is_repeated(queue, start_proxy, fault):
    queue.send(1)
    assert Client(start_proxy(first(2, fault)).url).queue(queue.name).purge() == 1


@pytest.mark.parametrize("method", ["purge", "delete", "redrive"])
def test_the_outcome_is_known_if_the_server_cannot_be_reached(method):
    queue = Client(f"http://127.0.0.1:{free_port()}", retry_for=0).queue("emails")
    with pytest.raises(PicoError) as caught:
        getattr(queue, method)()
    assert (caught.value.code, caught.value.outcome_unknown) == ("transport", False)


def test_a_protected_queue_rejects_a_purge_and_a_delete(queue):
    queue.send(1)
    queue.update_settings(protected=True)
    for call in [queue.purge, lambda: queue.purge(dead=True), queue.delete, lambda: queue.delete(keep_source=True)]:
        with pytest.raises(PicoError) as caught:
            call()
        assert (caught.value.code, caught.value.outcome_unknown) == ("protected", False)
    assert queue.update_settings(protected=False).ready == 1
    assert queue.delete()


def test_a_flag_that_is_not_a_bool_removes_nothing(queue):
    queue.send(1)
    with pytest.raises(TypeError, match="dead is None; pass True or False"):
        queue.purge(dead=None)
    with pytest.raises(TypeError, match="keep_source is ''"):
        queue.delete(keep_source="")
    assert queue.describe().ready == 1


@pytest.mark.parametrize("keep_source", [False, True])
def test_delete_says_whether_the_queue_existed_and_can_keep_the_source(queue, keep_source):
    queue.send("old")
    assert [queue.delete(keep_source=keep_source), queue.delete()] == [True, False]
    with pytest.raises(PicoError, match="there is no queue"):
        queue.send("too late")
    queue.create()
    assert [job.message.json() for job in queue.jobs()] == (["old"] if keep_source else [])


@pytest.mark.parametrize("fault", [LOSE_RESPONSE, DROP, UNAVAILABLE, respond(504)])
def test_a_delete_succeeds_through_a_fault(queue, start_proxy, fault):
    assert Client(start_proxy(first(1, fault, is_delete)).url).queue(queue.name).delete()
    assert not queue.delete()


def test_a_delete_that_was_interrupted_after_the_source_is_finished(node, queue, start_proxy):
    def interrupt(request):
        if not is_delete(request) or sum(map(is_delete, proxy.requests)) > 1:
            return PASS
        node.request("DELETE", f"/{queue.name}")
        return DROP

    proxy = start_proxy(interrupt)
    assert Client(proxy.url).queue(queue.name).delete()
    assert not queue.delete()


def test_a_delete_whose_response_is_lost_spares_a_queue_that_was_created_since(queue, start_proxy):
    def create_again_before_the_retry(request):
        if not any(map(is_delete, proxy.requests[:-1])):
            return LOSE_RESPONSE if is_delete(request) else PASS
        if queue.create():
            queue.send("new")
        return PASS

    queue.send("old")
    proxy = start_proxy(create_again_before_the_retry)
    assert Client(proxy.url).queue(queue.name).delete()
    assert [job.message.json() for job in queue.jobs()] == ["new"]


@pytest.mark.parametrize("faults", [[INTERNAL_ERROR, DROP], [PASS, DROP, INTERNAL_ERROR]])
def test_a_delete_is_not_repeated_if_the_queue_cannot_be_told_from_a_new_one(queue, start_proxy, faults):
    remaining = iter(faults)
    proxy = start_proxy(lambda request: next(remaining, PASS))
    with pytest.raises(PicoError, match="may or may not have taken effect") as caught:
        Client(proxy.url).queue(queue.name).delete()
    assert (caught.value.outcome_unknown, sum(map(is_delete, proxy.requests))) == (True, 1)


def test_a_queue_that_cannot_be_described_can_be_deleted(queue, start_proxy):
    proxy = start_proxy(lambda request: PASS if is_delete(request) else INTERNAL_ERROR)
    assert Client(proxy.url).queue(queue.name).delete()
    assert not queue.delete()


@pytest.mark.parametrize("method", ["delete", "create", "ensure"])
def test_the_next_send_of_any_handle_looks_up_the_source_again(queue, start_proxy, method):
    proxy = start_proxy()
    client = Client(proxy.url)
    client.queue(queue.name).send(1)
    getattr(client.queue(queue.name), method)()
    queue.create()
    proxy.requests.clear()
    client.queue(queue.name).send(2)
    assert (proxy.requests[0].method, proxy.requests[0].path) == ("GET", f"/_sys/queues/{queue.name}")
