"""Listing queues, jobs and dead letters, and redriving."""

import asyncio
import json
from datetime import datetime, timedelta, timezone

import pytest

from picomq_client import Client, PicoError
from support.dead_letters import send_dead_letters
from support.proxy import DROP, HANG, LOSE_RESPONSE, first, respond
from support.waiting import wait_until


def test_jobs_lists_each_state_with_references_bodies_and_errors(node, queue):
    done = queue.send("done")
    queue.work(lambda job: None, until_empty=True)
    [dead] = send_dead_letters(queue, ["dead"])
    leased = queue.send("leased")
    node.receive(queue)
    delayed = queue.send("delayed", delay=3600)
    ready = queue.send_many(["first", "second"])

    assert [(job.ref, job.state, job.message.json(), job.error and job.error.splitlines()[0]) for job in queue.jobs(page_size=1)] == [
        (ready[0], "ready", "first", None),
        (ready[1], "ready", "second", None),
        (leased, "leased", "leased", None),
        (delayed, "delayed", "delayed", None),
        (dead, "dead", "dead", "cannot run dead"),
    ]
    [waiting] = queue.jobs(state="delayed")
    assert waiting.due_at == int(waiting.message.headers["pico-deliver-at"]) / 1000
    [ended] = queue.jobs(state="done")
    assert (ended.ref, ended.outcome, ended.message) == (done, "succeeded", None)
    assert ended.ended_at <= waiting.message.timestamp


def test_dead_letters_can_be_read_and_then_retried_singly_or_together(queue):
    refs = send_dead_letters(queue, range(3))
    letters = list(queue.dead_letters(page_size=2))
    assert [(each.ref, each.json(), each.error.splitlines()[0], each.attempts) for each in letters] == [
        (ref, number, f"cannot run {number}", 1) for number, ref in enumerate(refs)
    ]
    assert letters[0].dead_at == pytest.approx(letters[0].timestamp, abs=3600)
    assert queue.job(letters[0].ref).retry()
    assert queue.redrive() == 2
    assert (list(queue.dead_letters()), queue.describe().ready) == ([], 3)


@pytest.mark.parametrize("fault", [LOSE_RESPONSE, respond(504)])
def test_a_redrive_whose_response_is_lost_or_late_is_repeated_without_doubling_a_job(queue, start_proxy, fault):
    send_dead_letters(queue, range(3))
    assert Client(start_proxy(first(1, fault)).url).queue(queue.name).redrive() == 3
    assert sorted((job.state, job.message.json()) for job in queue.jobs()) == [("ready", number) for number in range(3)]


def test_list_queues_pages_through_the_names_with_a_prefix(pico, queue):
    names = [f"{queue.name} &é+{number}" for number in range(3)]
    for name in names:
        pico.queue(name).create()
    assert list(pico.list_queues(starts_with=f"{queue.name} &", page_size=2)) == names
    assert {queue.name, *names} <= set(pico.list_queues())


def test_the_prefix_of_list_queues_covers_whole_segments(pico, queue):
    for suffix in ("/mail", "2"):
        pico.queue(queue.name + suffix).create()
    assert list(pico.list_queues(prefix=queue.name)) == [queue.name, f"{queue.name}/mail"]
    assert list(pico.list_queues(prefix=queue.name, page_size=1)) == [queue.name, f"{queue.name}/mail"]
    with pytest.raises(ValueError, match="prefix cannot be combined with starts_with"):
        pico.list_queues(prefix="a", starts_with="b")


def test_a_listing_fetches_pages_on_demand_and_goes_on_after_an_error(queue, start_proxy):
    refs = queue.send_many(range(5))
    proxy = start_proxy()
    jobs = Client(proxy.url, retry_for=0).queue(queue.name).jobs(page_size=2)
    assert proxy.requests == []
    assert ([next(jobs).ref, next(jobs).ref], len(proxy.requests)) == (refs[:2], 1)
    proxy.rule = first(1, DROP)
    with pytest.raises(PicoError):
        next(jobs)
    assert [job.ref for job in jobs] == refs[2:]


def test_a_listing_goes_on_after_an_empty_page_that_has_a_cursor(node, queue, start_proxy):
    refs = queue.send_many(range(2))
    cursor = node.request("GET", f"/_sys/queues/{queue.name}/messages?limit=1").json()["next"]
    proxy = start_proxy(first(1, respond(200, json.dumps({"messages": [], "next": cursor}))))
    assert [job.ref for job in Client(proxy.url).queue(queue.name).jobs()] == refs[1:]


def test_async_for_leaves_the_loop_free_and_loses_nothing_to_a_cancel(queue, start_proxy):
    refs = queue.send_many(range(3))
    proxy = start_proxy(first(1, HANG))
    jobs = Client(proxy.url, timeout=600).queue(queue.name).jobs(page_size=2)

    async def main():
        fetching = asyncio.ensure_future(anext(jobs))
        await asyncio.to_thread(wait_until, lambda: proxy.requests)
        assert fetching.cancel()
        return [job.ref async for job in jobs]

    assert asyncio.run(main()) == refs


def test_invalid_arguments_are_rejected_at_the_call(pico, queue):
    with pytest.raises(ValueError, match="state is 'failed'; pass 'ready', "):
        queue.jobs(state="failed")
    for method in [queue.jobs, queue.dead_letters, pico.list_queues]:
        with pytest.raises(ValueError, match="page_size is 0; pass an int from 1 to 1000"):
            method(page_size=0)


def test_a_listing_cannot_be_used_as_a_condition(pico, queue):
    for listing in [queue.jobs(), queue.dead_letters(), queue.schedules(), pico.list_queues()]:
        with pytest.raises(TypeError, match=r"list\(listing\)"):
            bool(listing)


def test_filters_select_jobs_and_dead_letters(queue):
    dead = send_dead_letters(queue, [{"shop": 7}, {"shop": 8}])
    wanted = queue.send({"shop": 7, "name": "A&B"}, id="first", key="anna", headers={"region": "eu"})
    queue.send({"shop": 8, "name": "A"}, id="second", key="ben")
    for name, term in {"id": "first", "key": "anna", "text": "a&b", "header": "region=eu", "where": [".shop = 7", ".name ~ a"]}.items():
        assert [job.ref for job in queue.jobs(**{name: term})] == [wanted]
    assert [job.ref for job in queue.jobs(where=".shop = 7", page_size=1)] == [wanted, dead[0]]
    assert [letter.ref for letter in queue.dead_letters(where=".shop = 8")] == [dead[1]]


def test_jobs_that_a_filter_cannot_read_are_reported_once(queue, caplog):
    queue.send_many([b"plain", {"shop": 7}, b"plain", {"shop": 7}])
    skipped = []
    assert len(list(queue.jobs(where=".shop = 7", page_size=1, on_skipped=skipped.append))) == 2
    assert [(each.state, each.reason, each.count) for each in skipped] == [("ready", "not_json", 2)]
    list(queue.jobs(where=".shop = 7"))
    assert caplog.text.count("among the ready jobs, the filter skipped 2 records") == 1


def test_a_filter_without_a_value_is_rejected_at_the_call(queue):
    for method in [queue.jobs, queue.dead_letters]:
        for name, value, error in [("id", None, TypeError), ("key", 7, TypeError), ("text", "", ValueError), ("where", [], ValueError)]:
            with pytest.raises(error, match=f"the filter {name} is "):
                method(**{name: value})


def test_finished_jobs_are_searched_as_they_were_sent(queue):
    queue.update_settings(finished_jobs=f"/{queue.name}/finished")
    [dead] = send_dead_letters(queue, [{"order": 7}])
    paid = queue.send({"order": 2**53 + 1}, id="order-8", key="anna", output=True)
    queue.send(b"plain")
    queue.work(lambda job: "paid", until_empty=True)
    wait_until(lambda: len(list(queue.finished_jobs(page_size=1))) == 3)

    [job] = queue.finished_jobs(id="order-8", since=datetime.now(timezone.utc) - timedelta(hours=1))
    assert (job.ref, job.outcome, job.result) == (paid, "succeeded", "paid")
    assert (job.message.json(), job.message.key) == ({"order": 2**53 + 1}, "anna")
    skipped = []
    assert [(each.ref, each.outcome) for each in queue.finished_jobs(where=".order = 7", on_skipped=skipped.append)] == [(dead, "dead")]
    assert [(each.state, each.count) for each in skipped] == [("done", 1)]
    assert list(queue.finished_jobs(since=datetime.now(timezone.utc) + timedelta(hours=1))) == []
