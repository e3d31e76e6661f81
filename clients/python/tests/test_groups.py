"""What is particular to groups in Python. `test/e2e/group-rules` has the rules that both clients follow."""

import asyncio
import itertools
import signal
import threading
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta, timezone

import pytest

from picomq_client import Client, PicoError
from picomq_client._group import member
from support.proxy import HANG, PASS, first, respond
from support.waiting import WAIT_SECONDS_MAX, wait_until


@pytest.fixture
def stream(pico, name):
    stream = pico.stream(name)
    stream.append_many(["a", "b", "c"], create=True)
    return stream


@pytest.fixture
def group(pico, name):
    return pico.group(name)


def read_all(group, names, **options):
    with group.consume(names, follow=False, **options) as consumer:
        return [record.text for record in consumer]


def assert_left_at(group, stream, position):
    assert group.offsets() == {stream.name: position}
    assert group.describe().members == ()


def test_a_new_loop_goes_on_after_the_last_record(group, stream):
    stream.append_many(list("defg"))
    with group.consume(stream.name, follow=False, records_max=4) as consumer:
        assert [next(iter(consumer)).text for _ in range(2)] == ["a", "b"]
        assert (consumer.unit, consumer.stream) == (stream.name, stream.name)
        assert [record.text for record in next(iter(consumer.batches()))] == ["c", "d"]
        assert [[record.text for record in itertools.islice(consumer, 2)] for _ in range(3)] == [["e", "f"], ["g"], []]
    assert_left_at(group, stream, 7)


def test_a_new_async_loop_goes_on_after_the_last_record(group, stream):
    async def main():
        async with group.consume(stream.name) as consumer:
            return [(await anext(aiter(consumer))).text for _ in range(3)]

    assert asyncio.run(main()) == ["a", "b", "c"]
    assert_left_at(group, stream, 2)


def test_two_open_loops_share_the_records(group, stream):
    stream.append("d")
    with group.consume(stream.name, follow=False, records_max=3) as consumer:
        assert [(left.text, right.text) for left, right in zip(consumer, consumer, strict=True)] == [("a", "b"), ("c", "d")]


@pytest.mark.parametrize("in_batches", [False, True])
def test_an_iterator_goes_on_after_a_timeout(pico, group, name, in_batches):
    stream = pico.stream(name)
    stream.create()

    async def main():
        async with group.consume(name) as consumer:
            iterator = aiter(consumer.batches() if in_batches else consumer)
            for text in "abc":
                with pytest.raises(asyncio.TimeoutError):
                    await asyncio.wait_for(anext(iterator), 0.02)
                await stream.append_async(text)
                item = await asyncio.wait_for(anext(iterator), WAIT_SECONDS_MAX)
                assert [record.text for record in (item if in_batches else [item])] == [text]

    asyncio.run(main())
    assert_left_at(group, stream, 2)


def test_a_loop_in_a_second_task_is_rejected_until_the_first_has_ended(group, stream):
    async def take_one(items):
        async for item in items:
            return item
        return None

    async def main():
        async with group.consume(stream.name) as consumer:
            async for _ in consumer:
                for items in (consumer, consumer.batches()):
                    with pytest.raises(RuntimeError, match="consume once in each task"):
                        await asyncio.create_task(take_one(items))
                break
            return await asyncio.create_task(take_one(consumer))

    assert asyncio.run(main()).text == "b"
    assert_left_at(group, stream, 1)


def test_iterators_that_are_awaited_together_get_no_record_twice(group, stream):
    async def main():
        async with group.consume(stream.name) as consumer:
            return await asyncio.gather(anext(aiter(consumer)), anext(aiter(consumer)), return_exceptions=True)

    record, error = asyncio.run(main())
    assert record.text == "a"
    assert isinstance(error, RuntimeError)


def test_a_loop_in_a_second_thread_is_rejected(group, stream):
    with group.consume(stream.name, follow=False) as consumer, ThreadPoolExecutor() as pool:
        for _ in consumer:
            with pytest.raises(RuntimeError, match="already looping"):
                pool.submit(list, consumer).result()
    assert_left_at(group, stream, 3)


def test_gathered_records_are_committed_in_all_units_or_delivered_again(pico, group, stream):
    other = pico.stream(f"{stream.name}-other")
    other.append_many(["d", "e", "f"], create=True)
    names = [stream.name, other.name]
    with group.consume(names, auto_commit=False, records_max=1) as consumer:
        handled = [record.text for record in itertools.islice(consumer, 4)]
        consumer.commit()
        assert sum(group.offsets().values()) == 4
        assert len(list(itertools.islice(consumer, 2))) == 2
    with group.consume(names, auto_commit=False, follow=False) as consumer:
        handled += [record.text for record in consumer]
        consumer.commit()
    assert sorted(handled) == list("abcdef")
    assert group.offsets() == dict.fromkeys(names, 3)


@pytest.mark.parametrize("follow", [False, True])
def test_an_empty_batch_lets_a_gathering_loop_commit_the_end_of_a_segment(pico, group, name, follow):
    topic = pico.topic(name)
    topic.create(segments=(1, 4))
    topic.append("parent", key="k")
    topic.split(0)
    topic.append("child", key="k")
    batches = []
    with group.consume(name, auto_commit=False, follow=follow) as consumer:
        for batch in consumer.batches():
            batches.append([record.text for record in batch])
            if not batch:
                consumer.commit()
            elif follow and batch[0].text == "child":
                consumer.stop()
    assert batches == [["parent"], [], ["child"], []]
    assert sum(group.offsets().values()) == 2


def test_a_unit_moves_after_a_break_and_a_later_commit_says_so(node, pico, group, name):
    topic = pico.topic(name)
    topic.create(partitions=2)
    node.request("POST", f"/{name}?partition=1", body="a")
    with group.consume(name) as consumer:
        for _ in consumer:
            break
        # The server moves the higher partition.
        with group.consume(name) as joiner:
            wait_until(lambda: all(each.assignment for each in group.describe().members))
            assert next(iter(joiner)).text == "a"
            with pytest.raises(PicoError, match="no longer holds it"):
                consumer.commit()


def test_a_stop_ends_a_commit_in_an_outage(start_proxy, group, stream, monkeypatch):
    monkeypatch.setattr(member, "LAST_COMMIT_SECONDS", 0.2)

    def fail_commits(request):
        if request.method != "PUT":
            return PASS
        consumer.stop()
        return respond(503)

    consumer = Client(start_proxy(fail_commits).url).group(group.name).consume(stream.name)

    def consume():
        with consumer:
            next(iter(consumer))
            consumer.commit()

    with pytest.raises(PicoError, match=r"503|timed out waiting for the last commit"):
        consume()
    assert group.describe().members == ()


def test_a_stop_cuts_short_the_requests_that_hang(start_proxy, group, stream, monkeypatch, caplog):
    monkeypatch.setattr(member, "LAST_COMMIT_SECONDS", 0.2)
    monkeypatch.setattr(member, "LEAVE_SECONDS", 0.2)

    def hang_changes(request):
        if request.method not in ("PUT", "DELETE"):
            return PASS
        consumer.stop()
        return HANG

    consumer = Client(start_proxy(hang_changes).url).group(group.name).consume(stream.name)
    with pytest.raises(PicoError, match="timed out waiting for the last commit"), consumer:
        list(consumer)
    assert "only after the session timeout: timed out" in caplog.text


def test_a_commit_after_a_stop_outlasts_a_short_outage(start_proxy, group, stream):
    proxy = start_proxy(first(1, respond(503), lambda request: request.method == "PUT"))
    with Client(proxy.url).group(group.name).consume(stream.name) as consumer:
        for _ in consumer:
            consumer.stop()
            consumer.commit()
    assert_left_at(group, stream, 1)


@pytest.mark.parametrize("fault", [respond(503), HANG])
def test_a_stop_ends_the_search_for_the_start_in_an_outage(start_proxy, group, stream, fault):
    def fail(request):
        consumer.stop()
        return fault

    proxy = start_proxy(fail)
    consumer = Client(proxy.url, timeout=3600, retry_for=3600).group(group.name).consume(stream.name, start="now")
    with consumer:
        assert list(consumer) == []
    assert not any(request.path.endswith("/members") for request in proxy.requests)


@pytest.mark.parametrize("is_waiting", [False, True])
def test_a_cancelled_task_commits_what_it_has_handled_and_leaves(group, stream, is_waiting):
    async def consume(has_arrived):
        async with group.consume(stream.name) as consumer:
            async for record in consumer:
                if record.text == "c":
                    has_arrived.set()
                    if not is_waiting:
                        await asyncio.Event().wait()

    async def main():
        has_arrived = asyncio.Event()
        task = asyncio.create_task(consume(has_arrived))
        await has_arrived.wait()
        task.cancel()
        await asyncio.wait([task])
        assert task.cancelled()

    asyncio.run(main())
    assert_left_at(group, stream, 3 if is_waiting else 2)


def test_a_task_that_is_cancelled_while_it_joins_leaves_no_member(start_proxy, group, stream, may_end):
    is_joining = threading.Event()

    def hold_join(request):
        if request.path.endswith("/members"):
            is_joining.set()
            may_end.wait(WAIT_SECONDS_MAX)
        return {"kind": "pass"}

    async def main():
        task = asyncio.create_task(Client(start_proxy(hold_join).url).group(group.name).consume(stream.name).__aenter__())
        await asyncio.to_thread(is_joining.wait)
        task.cancel()
        may_end.set()
        await asyncio.wait([task])

    asyncio.run(main())
    assert group.describe().members == ()


@pytest.mark.parametrize("signal_number", [signal.SIGINT, signal.SIGTERM])
def test_a_signal_ends_a_waiting_loop_cleanly(group, stream, start_python, signal_number):
    process = start_python("group_member.py")
    wait_until(lambda: group.offsets() == {stream.name: 3})
    process.send_signal(signal_number)
    assert process.stdout.read().split() == ["a", "b", "c", "interrupted" if signal_number == signal.SIGINT else "stopped"]
    assert_left_at(group, stream, 3)


def test_the_loop_outlasts_a_restart_of_its_node(own_node):
    client = Client(own_node.url, retry_for=0)
    client.stream("/restarts").append("before", create=True)
    texts = []
    # The node may be set to die with the thread that has started it, so that thread lasts until the end of the test.
    with ThreadPoolExecutor(1) as restarter:
        with client.group("readers").consume("/restarts") as consumer:
            for record in consumer:
                texts.append(record.text)
                if record.text == "before":
                    own_node.stop()
                    restarter.submit(lambda: Client(own_node.start().url).stream("/restarts").append("after"))
                else:
                    consumer.stop()
        assert texts == ["before", "after"]
        assert client.group("readers").offsets() == {"/restarts": 2}


def test_reset_moves_a_group_without_members(group, stream):
    assert read_all(group, stream.name) == ["a", "b", "c"]
    assert group.reset(to="oldest") == {stream.name: 0}
    assert group.reset(stream.name, to="now") == {stream.name: 3}
    assert group.reset(to=datetime.now(timezone.utc) - timedelta(days=1)) == {stream.name: 0}
    assert asyncio.run(group.reset_async(unit=stream.name, to=2)) == {stream.name: 2}
    assert [(unit.position, unit.tail, unit.lag) for unit in group.describe().units] == [(2, 3, 1)]
    with pytest.raises(ValueError, match="pass one from 0 to 3"):
        group.reset(unit=stream.name, to=4)
    with group.consume(stream.name), pytest.raises(PicoError, match="still has members"):
        group.reset(to="now")
    assert read_all(group, stream.name) == ["c"]


def test_a_group_is_listed_until_it_is_deleted(pico, group, stream):
    read_all(group, [stream.name, "/missing"])
    assert list(pico.list_groups(prefix=group.name)) == [group.name]
    assert group.delete_offsets(stream.name) == 1
    assert group.offsets() == {}
    assert group.delete()
    assert not group.delete()
    assert list(pico.list_groups(prefix=group.name)) == []


def test_mistakes_are_rejected_with_a_remedy(pico, group, stream):
    with pytest.raises(RuntimeError, match=r"inside 'with group\.consume"):
        next(iter(group.consume(stream.name)))
    with group.consume(stream.name) as consumer, pytest.raises(RuntimeError, match="no current record"):
        consumer.commit()
    with pytest.raises(RuntimeError, match="call consume again"), consumer:
        pass
    with pytest.raises(ValueError, match="at least one stream"):
        group.consume([])
    with pytest.raises(ValueError, match="'oldest', 'now' or a datetime"):
        group.consume(stream.name, start="tail")
    with pytest.raises(ValueError, match="invalid group name"):
        pico.group("..")
    with pytest.raises(PicoError, match="clientId"), group.consume(stream.name, client_id="x" * 300):
        pass
