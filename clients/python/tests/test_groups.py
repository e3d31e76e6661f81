"""What is particular to groups in Python. `test/e2e/group-rules` has the rules that both clients follow."""

import asyncio
import signal
import threading
from datetime import datetime, timedelta, timezone

import pytest

from picomq_client import Client, PicoError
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


def test_a_new_loop_in_the_same_block_gets_the_record_that_has_failed(group, stream):
    with group.consume(stream.name, follow=False) as consumer:
        with pytest.raises(ZeroDivisionError):
            sum(1 / (1 - record.seq) for record in consumer)
        assert [(consumer.unit, consumer.stream, record.text) for record in consumer] == [(stream.name, stream.name, text) for text in "bc"]
    assert_left_at(group, stream, 3)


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
    with client.group("readers").consume("/restarts") as consumer:
        for record in consumer:
            texts.append(record.text)
            if record.text == "before":
                own_node.stop()
                restart = threading.Thread(target=lambda: own_node.start().request("POST", "/restarts", body="after"))
                restart.start()
            else:
                consumer.stop()
    restart.join()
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
