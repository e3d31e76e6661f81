"""Child jobs. `test/e2e/worker-rules` has the scenarios that both clients share."""

import asyncio
import contextvars
import json
import threading

import pytest
import urllib3

from picomq_client import CallStep, ChildCounts, Client, JobError, NewJob, PicoError
from picomq_client._worker.handling import Handling
from picomq_client._worker.routes import Routes
from picomq_client._worker.steps.turns import LOOP_ROUNDS
from support.waiting import WAIT_SECONDS_MAX, wait_until

#: Each needs a request of its own.
LARGE_VALUES = [letter * 600_000 for letter in "abc"]


@pytest.fixture
def children(pico, name):
    children = pico.queue(f"{name}-children")
    children.create(lease=600, attempts_max=1)
    return children


@pytest.fixture
def parent(queue):
    return queue.job(queue.send(None, output=True, id="order-7"))


@pytest.fixture
def intercept_sends(pico, monkeypatch):
    send = pico._sender.send
    return lambda rule: monkeypatch.setattr(pico._sender, "send", lambda queue, records: rule(records, lambda: send(queue, records)))


def deliver(queue, handler, **options):
    """Runs one delivery."""
    stop = threading.Event()
    queue.work(lambda job: stop.set() or handler(job), stop=stop, sleep_after=0, **options)


def run_children(parent, children, handler=lambda job: job.json(), **options):
    children.work(handler, until_empty=True, **options)
    wait_until(lambda: parent.describe().children.open == 0)


def call_names(parent):
    return [step.name for step in parent.steps(calls=True) if step.type == "call"]


def fail(_):
    raise ValueError("declined")


async def race(*coroutines):
    done, pending = await asyncio.wait(map(asyncio.create_task, coroutines), return_when=asyncio.FIRST_COMPLETED)
    for task in pending:
        task.cancel()
    [winner] = done
    return winner.result()


def test_the_ends_are_the_same_in_every_delivery(queue, parent, children):
    seen = []

    def handler(job):
        ends = job.call_each("resize", children, ["good", NewJob("bad", key="other")], key="shared")
        seen.append([end.reason if isinstance(end, JobError) else end for end in ends])
        job.wait_for("end")

    parent.signal("resize")
    deliver(queue, handler)
    assert (parent.describe().call, parent.describe().children) == ("resize", ChildCounts(0, 0, 0, 2))
    assert [(child.parent, child.message.key) for child in children.jobs()] == [(parent.ref, "shared"), (parent.ref, "other")]
    run_children(parent, children, lambda job: 2**70 if job.json() == "good" else fail(job))
    deliver(queue, handler)
    assert [step.type for step in parent.steps()] == ["signal", "wait"]
    steps = asyncio.run(parent.steps_async(calls=True))
    assert [step.type for step in steps if isinstance(step, CallStep)] == ["call", "call", "ended", "ended"]
    children.redrive()
    parent.signal("end")
    deliver(queue, handler)
    assert seen == [[2**70, "dead"]] * 2


def test_redriving_the_child_and_then_the_parent_goes_on(queue, parent, children):
    def handler(job):
        return job.call("bill", children, 7)

    deliver(queue, handler)
    run_children(parent, children, fail)
    queue.work(handler, until_empty=True)
    assert (parent.describe().state, parent.describe().failed_step) == ("dead", "bill")
    children.redrive()
    parent.retry()
    deliver(queue, handler)
    assert call_names(parent) == ["bill", "bill (redriven 1)"]
    run_children(parent, children)
    deliver(queue, handler)
    assert parent.result(WAIT_SECONDS_MAX) == 7


def test_redrives_work_with_one_child_for_each_branch_although_a_sibling_has_stored_a_step_since_the_death(queue, parent, children):
    async def handler(job):
        return await asyncio.gather(*(job.call_async(name, children, name) for name in ("anna", "ben")))

    def charge(job):
        return job.step("charge", str, job.json())

    def decline_anna(job):
        if job.json() == "anna":
            fail(job)
        wait_until(lambda: parent.describe().children.dead == 1)
        return charge(job)

    deliver(queue, handler)
    # The branches send their children in either order.
    run_children(parent, children, decline_anna, concurrency=2)
    queue.work(handler, until_empty=True)
    assert parent.describe().state == "dead"
    children.redrive()
    parent.retry()
    deliver(queue, handler)
    run_children(parent, children, charge)
    deliver(queue, handler)
    assert parent.result(WAIT_SECONDS_MAX) == ["anna", "ben"]


@pytest.mark.parametrize(("kind", "expected"), [("step", "stored"), ("call", 7)])
def test_a_job_that_has_a_step_and_a_call_of_one_name_goes_on_as_either(node, queue, parent, children, kind, expected):
    deliver(queue, lambda job: job.call("bill", children, 7))
    run_children(parent, children)
    # A worker of 0.7.0 stored the step beside the call.
    path = f"/_sys/queues/{queue.name}"
    [job] = node.request("POST", f"{path}/receive", {"waitMs": 30_000}).json()["messages"]
    step = {"type": "step", "name": "bill", "value": "stored"}
    response = node.request("POST", f"{path}/messages/{parent.ref}/steps", {"receipt": job["receipt"], "from": 2, "step": step})
    assert response.json()["stored"]
    node.request("POST", f"{path}/settle", {"release": [job["receipt"]]})

    deliver(queue, lambda job: job.step("bill", fail, job) if kind == "step" else job.call("bill", children, 7))
    assert parent.result(0) == expected


@pytest.fixture
def dead_child(queue, parent, children, monkeypatch):
    monkeypatch.setattr("picomq_client._worker.steps.order.FIRST_SKIP_QUIET_SECONDS", 0.01)
    deliver(queue, lambda job: job.call("bill", children, 7))
    run_children(parent, children, fail)


@pytest.mark.parametrize("is_async", [False, True])
def test_redrives_work_without_a_warning_after_a_step_is_added_above_the_call(queue, parent, children, dead_child, is_async):
    async def bill_async(job):
        return await job.call_async("bill", children, await job.step_async("amount", asyncio.sleep, 0, 7))

    errors = []
    handler = bill_async if is_async else lambda job: job.call("bill", children, job.step("amount", int, 7))
    for child_handler in (fail, lambda job: job.json()):
        children.redrive()
        deliver(queue, handler, on_error=lambda error, _: errors.append(error))
        assert errors == []
        run_children(parent, children, child_handler)
    deliver(queue, handler)
    assert parent.result(0) == 7


def test_a_death_that_a_step_has_awaited_is_final_even_if_a_replay_reaches_the_call_late(queue, parent, children, dead_child):
    async def handler(job):
        billing = asyncio.create_task(job.call_async("bill", children, 7))
        await job.step_async("refund", refund, billing)
        await billing

    async def refund(billing):
        await asyncio.wait([billing])

    async def with_slow_branch(job):
        await job.step_async("refund", refund, None)
        for _ in range(2 * LOOP_ROUNDS):
            await asyncio.sleep(0)
        await job.call_async("bill", children, 7)

    deliver(queue, handler)
    children.redrive()
    queue.redrive()
    deliver(queue, with_slow_branch)
    assert call_names(parent) == ["bill"]
    assert "rerun this job from the earliest step that it has compensated, or else from that call" in parent.describe().error


def test_a_dead_child_wins_its_race_although_the_worker_first_looks_for_a_redrive(queue, parent, children):
    async def handler(job):
        ends = await race(job.wait_for_async("stop"), job.call_each_async("bill", children, [1]))
        return ends[0].reason

    deliver(queue, handler)
    run_children(parent, children, fail)
    parent.signal("stop")
    deliver(queue, handler)
    assert parent.result(0) == "dead"


def test_a_timeout_stays_the_winner_after_the_child_has_succeeded(queue, parent, children):
    winners = []

    async def handler(job):
        winners.append(await race(job.call_async("bill", children, 1), job.sleep_async("limit", 3600)))
        await job.wait_for_async("end")

    deliver(queue, handler)
    parent.retry()
    deliver(queue, handler)
    run_children(parent, children)
    parent.signal("end")
    deliver(queue, handler)
    assert winners == [None, None]


def test_the_ends_of_children_leave_room_for_steps(queue, parent, children):
    def handler(job):
        return job.step("count", len, job.call_each("each", children, range(1001)))

    deliver(queue, handler)
    children.purge()
    deliver(queue, handler)
    assert parent.result(0) == 1001


@pytest.mark.parametrize(("room", "expected"), [(2, ("delayed", 2)), (1, ("dead", 0))])
def test_a_list_is_sent_only_with_room_for_two_records(queue, parent, children, monkeypatch, room, expected):
    monkeypatch.setattr("picomq_client._worker.steps.checks.RECORDS_MAX", room)
    deliver(queue, lambda job: job.call_each("each", children, [1, 2]))
    assert (parent.describe().state, children.describe().ready) == expected


def test_a_child_gets_the_trace_of_its_caller_and_does_not_pass_its_parent_on(node, queue, parent, children):
    span = contextvars.ContextVar("span")

    async def handler(job):
        span.set("span")
        await job.call_async("bill", traced.queue(children.name), 1)

    with Client(node.url, inject=lambda headers: headers.update(traceparent=span.get())) as traced:
        deliver(queue, handler)
    [child] = children.jobs()
    assert child.message.headers["traceparent"] == "span"
    assert children.job(children.send(2, headers=child.message.headers)).describe().parent is None


def test_a_refused_send_uses_up_the_attempts_and_a_redrive_goes_on_from_it(queue, parent, children, intercept_sends):
    def handler(job):
        return job.call_each("each", children, LARGE_VALUES)

    children.update_settings(deduplication=0)
    intercept_sends(lambda records, send: fail(None) if b"b" * 100 in records[0] else send())
    queue.work(handler, until_empty=True)
    assert (parent.describe().state, parent.describe().failed_step) == ("dead", "each")
    intercept_sends(lambda _, send: send())
    parent.retry()
    deliver(queue, handler)
    assert (call_names(parent), children.describe().ready) == (["each (partial 0)", "each (partial 1)", "each"], 3)


def test_the_children_that_a_cancelled_task_has_sent_end_with_their_parent(queue, parent, children, intercept_sends):
    sending = threading.Event()

    async def handler(job):
        intercept_sends(lambda _, send: sending.set() or (wait_until(job._open_steps().is_draining) and send()))
        task = asyncio.create_task(job.call_each_async("each", children, LARGE_VALUES))
        await asyncio.to_thread(sending.wait)
        task.cancel()
        await asyncio.wait([task])

    deliver(queue, handler)
    assert wait_until(lambda: [child.outcome for child in children.jobs(state="done")]) == ["cancelled"]
    assert children.describe().ready == 0


def test_a_timeout_during_the_sends_stores_the_sent_children(queue, parent, children, intercept_sends, monkeypatch):
    sending = threading.Event()

    def handler(job):
        intercept_sends(lambda _, send: sending.set() or (wait_until(lambda: job.cancelled) and send()))
        job.call_each("each", children, LARGE_VALUES)

    monkeypatch.setattr(Handling, "_has_timed_out", lambda _: sending.is_set())
    deliver(queue, handler, timeout=600)
    assert (call_names(parent), parent.describe().failed_step) == (["each (partial 0)", "each (partial 1)"], "each")


def test_a_child_with_a_stand_in_reference_is_sent_again(queue, parent, children, intercept_sends):
    def handler(job):
        return job.call_each("each", children, [1, 2])

    stand_ins = ["x-0-0-1"]
    intercept_sends(lambda _, send: [stand_ins.pop() if stand_ins else ref for ref in send()])
    deliver(queue, handler)
    run_children(parent, children)
    deliver(queue, handler)
    assert (parent.result(0), children.describe().succeeded) == ([1, 2], 2)


def test_a_call_that_has_won_its_race_stays_the_winner_after_a_redrive(queue, parent, children, caplog):
    async def handler(job):
        return await race(job.call_async("bill", children, 7), job.sleep_async("limit", 3600))

    deliver(queue, handler)
    run_children(parent, children, fail)
    queue.work(handler, until_empty=True)
    children.redrive()
    queue.redrive()
    deliver(queue, handler)
    parent.retry()
    deliver(queue, handler)
    assert parent.describe().state == "delayed"
    assert parent.steps()[-1].type == "elapsed"
    assert "waits for the redriven children of 'bill', although 'limit' has ended" in caplog.text
    run_children(parent, children)
    deliver(queue, handler)
    assert parent.result(0) == 7


def test_a_parent_hears_that_its_redriven_child_has_succeeded_even_if_the_result_is_gone(node, queue, parent, children):
    def handler(job):
        return job.call("bill", children, 7)

    deliver(queue, handler)
    run_children(parent, children, fail)
    queue.work(handler, until_empty=True)
    children.redrive()
    url = f"{node.url}/_sys/queues/{children.name}"
    with urllib3.PoolManager() as http:
        [child] = json.loads(http.request("POST", f"{url}/receive", body='{"waitMs": 20000}').data)["messages"]
        http.request("POST", f"{url}/settle", body=json.dumps({"ack": [child["receipt"]]}))
    queue.redrive()
    queue.work(handler, until_empty=True)
    assert "Do not send it again" in parent.describe().error


def test_a_parent_still_has_the_error_of_its_child_once_the_letter_and_the_output_are_gone(node, queue, parent, children):
    def handler(job):
        return job.call("bill", children, 7)

    deliver(queue, handler)
    [child] = children.jobs()
    run_children(parent, children, fail)
    queue.work(handler, until_empty=True)
    url = f"{node.url}/_sys/queues/{children.name}"
    with urllib3.PoolManager() as http:
        output = json.loads(http.request("PUT", f"{url}/messages/{child.ref}/output").data)["stream"]
        children.purge(dead=True)
        http.request("DELETE", node.url + output)
    queue.redrive()
    queue.work(handler, until_empty=True)
    assert "discarded or trimmed. Earlier, it had died of: ValueError: declined" in parent.describe().error


def test_children_that_no_record_lists_are_cancelled_although_the_timeout_wins_at_once(queue, parent, children):
    async def handler(job):
        await race(job.sleep_async("limit", 0), job.call_each_async("each", children, LARGE_VALUES))

    def crash(job):
        job.sleep("limit", 0)
        unsent = job._encoder("each", children, LARGE_VALUES, NewJob(None), is_list=True)()
        for record in unsent.to_records("each", range(3), unsent.digests):
            children._sender.send(children.name, [record])
        fail(job)

    deliver(queue, crash)
    assert children.describe().ready == 3
    deliver(queue, handler)
    wait_until(lambda: children.describe().ready == 0)


def test_a_child_that_was_sent_after_a_failed_one_is_not_sent_again(queue, parent, children, intercept_sends):
    def handler(job):
        return job.call_each("each", children, [1, 2])

    children.update_settings(deduplication=0)
    intercept_sends(lambda records, send: ["x-0-0-1", send()[1]] if len(records) == 2 else fail(None))
    deliver(queue, handler)
    intercept_sends(lambda _, send: send())
    deliver(queue, handler)
    assert [child.message.json() for child in children.jobs()].count(2) == 1
    run_children(parent, children)
    deliver(queue, handler)
    assert parent.result(0) == [1, 2]


def test_a_cancelled_task_sends_all_its_children_while_the_handler_goes_on(queue, parent, children, intercept_sends):
    cancelled = threading.Event()

    async def handler(job):
        await race(job.call_each_async("each", children, LARGE_VALUES), job.sleep_async("limit", 0))
        await asyncio.sleep(0)
        cancelled.set()
        await job.wait_for_async("end")

    intercept_sends(lambda _, send: cancelled.wait() and send())
    deliver(queue, handler)
    assert (call_names(parent), children.describe().ready) == (["each (partial 0)", "each"], 3)


def test_a_call_without_await_gets_a_warning(queue, parent, children, intercept_sends, caplog):
    tasks = []

    async def handler(job):
        intercept_sends(lambda _, send: wait_until(job._open_steps().is_draining) and send())
        tasks.append(asyncio.create_task(job.call_async("bill", children, 1)))
        await asyncio.sleep(0)

    deliver(queue, handler)
    assert "await each call" in caplog.text


def test_a_replay_does_not_encode_the_children_of_a_stored_call(node, queue, parent, children):
    injected = []

    def handler(job):
        return job.call_each("each", traced.queue(children.name), job.step("list", lambda: [1, 2]))

    with Client(node.url, inject=injected.append) as traced:
        deliver(queue, handler)
        run_children(parent, children)
        deliver(queue, handler)
    assert (parent.result(0), len(injected)) == ([1, 2], 2)


def test_the_children_may_come_from_a_client_whose_urls_overlap_with_the_workers(node, queue, parent, children):
    listed = Client([node.url.replace("127.0.0.1", "localhost"), node.url]).queue(children.name)
    deliver(queue, lambda job: job.call_each("each", listed, [1]))
    assert parent.describe().state == "delayed"


def test_a_mistake_makes_a_dead_letter_and_sends_no_child(node, queue, parent, children):
    for target, values, problem in [
        (children.name, [1], "in place of a queue"),
        (Client(f"{node.url}/other").queue(children.name), [1], "get both queues from one client, even if both URLs lead"),
        (children, "text", "pass a list of values"),
        (children, {1, 2}, "in a set"),
        (children, [1, NewJob(2, delay=-1)], "its child 1"),
        (children, [NewJob(1, output=False)], "always has output"),
        (queue, [NewJob(1, id="order-7")], "its parent's id"),
    ]:
        deliver(queue, lambda job, target=target, values=values: job.call_each("each", target, values))
        assert parent.describe().state == "dead"
        assert problem in parent.describe().error
        parent.retry()
    assert children.describe().ready == 0


def replay(queue, parent, children, sent, later):
    """Returns the errors and warnings of the later delivery."""
    errors = []
    deliver(queue, lambda job: job.call_each("each", children, list(sent)))
    run_children(parent, children)
    deliver(queue, lambda job: job.call_each("each", children, list(later)), on_error=lambda error, _: errors.append(str(error)))
    return errors


def test_a_changed_list_gets_its_results_in_its_new_order(queue, parent, children):
    assert replay(queue, parent, children, "abac", "caab") == []
    assert parent.result(0) == list("caab")


def test_a_changed_list_is_refused_if_it_has_shifted_until_the_call_is_renamed(queue, parent, children):
    [error] = replay(queue, parent, children, "ab", "bc")
    assert "compute the list in a step" in error
    assert "rerun this job from that call" in error
    assert parent.describe().state == "dead"
    parent.retry()
    deliver(queue, lambda job: job.call_each("renamed", children, ["b", "c"]))
    run_children(parent, children)
    deliver(queue, lambda job: job.call_each("renamed", children, ["b", "c"]))
    assert parent.result(0) == ["b", "c"]


def test_a_changed_list_is_matched_by_its_ids_alone(queue, parent, children):
    sent = [NewJob("a1", id="a"), NewJob("b1", id="b")]
    assert replay(queue, parent, children, sent, [NewJob("b2", id="b"), NewJob("a2", id="a")]) == []
    assert parent.result(0) == ["b1", "a1"]


def test_a_list_from_a_step_keeps_its_numbers_and_the_order_of_its_members(queue, parent, children):
    def handler(job):
        return len(job.call_each("each", children, job.step("list", lambda: [1.0, 1e-7, 2**70, {"z": 0, 2: 0, 1: 0}])))

    deliver(queue, handler)
    run_children(parent, children)
    deliver(queue, handler)
    assert parent.result(0) == 4


def test_a_plain_call_is_recognised_by_its_id(queue, parent, children):
    deliver(queue, lambda job: job.call("bill", children, 1, id="a"))
    run_children(parent, children)
    deliver(queue, lambda job: job.call_async("bill", children, 2, id="a"))
    assert parent.result(0) == 1


@pytest.mark.parametrize("failing_send", [1, 2], ids=["no record", "a partial record"])
def test_a_changed_list_completes_interrupted_sends(queue, parent, children, intercept_sends, failing_send):
    responses = []

    def lose_one_response(_, send):
        responses.append(send())
        return fail(None) if len(responses) == failing_send else responses[-1]

    intercept_sends(lose_one_response)
    deliver(queue, lambda job: job.call_each("each", children, LARGE_VALUES))
    deliver(queue, lambda job: job.call_each("each", children, [*LARGE_VALUES[1:], LARGE_VALUES[0]]))
    ran = []
    run_children(parent, children, lambda job: ran.append(job.json()[0]) or job.json()[0])
    deliver(queue, lambda job: job.call_each("each", children, LARGE_VALUES[::-1]))
    assert (parent.result(0), sorted(ran)) == (list("cba"), list("abc"))


def test_an_error_names_its_child_in_the_letter_and_in_the_result_of_the_parent(queue, parent, children):
    deliver(queue, lambda job: job.call("bill", children, 7))
    [child] = children.jobs()
    run_children(parent, children, fail)
    queue.work(lambda job: job.call("bill", children, 7), until_empty=True)
    assert parent.describe().error.startswith(f"JobError: child {child.ref} in queue {children.name}: ValueError: declined")
    parent.retry()
    deliver(queue, lambda job: job.call_each("bill", children, [7]))
    message = children.job(child.ref).describe().error
    assert parent.result(0) == [
        {"name": "JobError", "message": message, "reason": "dead", "child": {"queue": children.name, "ref": child.ref}}
    ]


def test_a_generator_may_reuse_its_objects(queue, parent, children):
    def sizes():
        size = {}
        for height in ("480", "720"):
            size["height"] = height
            yield NewJob(size, headers=size)

    deliver(queue, lambda job: job.call_each("each", children, sizes()))
    sent = [(child.message.json()["height"], child.message.headers["height"]) for child in children.jobs()]
    assert sent == [("480", "480"), ("720", "720")]


@pytest.fixture
def crashed(queue, parent, children, intercept_sends):
    """Three children have arrived, and their references have not."""
    intercept_sends(lambda _, send: fail(send()))
    deliver(queue, lambda job: job.call_each("each", children, ["a1", "b", "a1"]))
    intercept_sends(lambda _, send: send())


def test_after_a_crash_children_in_another_order_run_once(queue, parent, children, crashed, caplog):
    replay(queue, parent, children, ["b", "a1", "a1"], ["a1", "b", "a1"])
    assert (parent.result(0), children.describe().succeeded) == (["a1", "b", "a1"], 3)
    assert "twice" not in caplog.text


@pytest.mark.parametrize(
    ("values", "problem"),
    [
        (["b"], "has 1 child, but an earlier delivery began to send 3"),
        (["b2", "a2", "a2"], "at index 0"),
        (["a1", NewJob("b", id="b"), "a1"], "at index 1"),
    ],
)
def test_after_a_crash_another_list_is_refused(queue, parent, children, crashed, values, problem):
    deliver(queue, lambda job: job.call_each("each", children, values))
    assert problem in parent.describe().error
    assert (parent.describe().state, children.describe().ready) == ("dead", 3)


def test_after_a_crash_the_worker_warns_if_the_ids_have_expired(queue, children, crashed, caplog):
    children.update_settings(deduplication=0)
    deliver(queue, lambda job: job.call_each("each", children, ["a1", "b", "a1"]))
    assert "may run twice" in caplog.text


def test_the_letter_of_a_parent_says_if_the_death_of_its_child_is_final(queue, parent, children):
    messages = set()

    def handler(job):
        [error] = job.call_each("bill", children, [7])
        messages.add(str(error))
        job.step("notify", list)
        raise ValueError("not billed") from error

    deliver(queue, handler)
    run_children(parent, children, fail)
    for _ in range(2):
        deliver(queue, handler)
        assert "its death is final" in parent.describe().error
    assert len(messages) == 1


@pytest.mark.parametrize(("result", "problem"), [(object(), "cannot be encoded as JSON"), ("large", "over the limit")])
def test_a_parent_hears_why_its_child_has_no_result(queue, parent, children, monkeypatch, result, problem):
    write = Routes.write_output

    def refuse_large(routes, ref, body, is_start):
        if b'"large"' in body:
            raise PicoError("over the limit", code="payload_too_large", status=413)
        return write(routes, ref, body, is_start)

    monkeypatch.setattr(Routes, "write_output", refuse_large)
    deliver(queue, lambda job: job.call_each("bill", children, [7]))
    run_children(parent, children, lambda _: result)
    deliver(queue, lambda job: job.call_each("bill", children, [7]))
    status = parent.describe()
    assert status.state == "dead"
    assert "do not rerun this job from that call" in status.error
    assert problem in status.error
