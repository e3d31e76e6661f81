"""Redriving a dead job with its descendants, and running it again from a step."""

import asyncio
import contextlib
import json
import threading

import pytest

from picomq_client import Client, PermanentError, PicoError, RedriveResult, SkippedCall, SkippedChildren, StepError
from support.proxy import LOSE_RESPONSE, PASS, first, respond
from support.waiting import WAIT_SECONDS_MAX, wait_until

NAME = '<b>&"é'


def deliver(queue, handler):
    """Runs one delivery."""
    stop = threading.Event()
    queue.work(lambda job: stop.set() or handler(job), stop=stop, sleep_after=0, on_error=lambda error, job: None)


def fail(_):
    raise PermanentError("declined")


def run_steps(job):
    return [job.step("fetch", job.json), job.step(NAME, job.json)]


@pytest.fixture
def dead(queue):
    job = queue.job(queue.send("order", output=True))
    deliver(queue, lambda job: fail(run_steps(job)))
    return job


def test_a_redrive_takes_the_dead_child_along_and_names_a_skipped_call(pico, queue, name):
    children = pico.queue(f"{name}-children")
    children.create()
    parent = queue.job(queue.send(None))

    def handler(job):
        job.call_each(NAME, children, [1])
        fail(job.call_each("bill", children, [7]))

    for _ in range(2):
        deliver(queue, handler)
        deliver(children, fail)
        wait_until(lambda: parent.describe().children.open == 0)
    deliver(queue, handler)
    assert asyncio.run(parent.redrive_async()) == RedriveResult(2, (SkippedCall(queue.name, parent.ref, NAME, 1),))
    assert parent.redrive() == RedriveResult(0, ())

    deliver(children, fail)
    deliver(queue, handler)
    reports = []
    assert queue.redrive(children=True, on_skipped=reports.append) == 2
    assert children.redrive(on_skipped=reports.append) == 0
    assert reports == [SkippedChildren(1, (SkippedCall(queue.name, parent.ref, NAME, 1),)), SkippedChildren(1, ())]


def run_family(queue, handler, children, handle_child):
    """Runs both queues until the parent has ended or died."""
    stop = threading.Event()
    options = {"stop": stop, "sleep_after": 0, "on_error": lambda error, job: None}
    workers = [
        threading.Thread(target=each.work, args=(work,), kwargs=options) for each, work in ((queue, handler), (children, handle_child))
    ]
    for worker in workers:
        worker.start()
    try:
        wait_until(lambda: (status := queue.describe()).ready + status.leased + status.delayed == 0)
    finally:
        stop.set()
        for worker in workers:
            worker.join()


def test_a_rerun_keeps_calls_whose_children_are_made_from_the_first_reference(pico, queue, name):
    children = pico.queue(f"{name}-children")
    children.create()
    parent = queue.job(queue.send(None, output=True))
    ran = []

    def handler_with(ship):
        def handler(job):
            charge = job.call("charge", children, 7, id=f"{job.first_ref} charge")
            return [charge, *job.call_each("mail", children, [{"once": job.first_ref}]), job.step("ship", ship, "box")]

        return handler

    run_family(queue, handler_with(fail), children, lambda job: ran.append(job.ref) or "done")
    parent.rerun(from_step="ship")
    run_family(queue, handler_with(str), children, lambda job: ran.append(job.ref))
    assert (parent.result(WAIT_SECONDS_MAX), len(ran)) == (["done", "done", "box"], 2)


def test_steps_that_are_added_above_a_call_do_not_keep_its_child_from_a_second_redrive(pico, queue, name):
    children = pico.queue(f"{name}-children")
    children.create()
    parent = queue.job(queue.send(None, output=True, attempts_max=1))

    def handler_with(step_names):
        return lambda job: [*(job.step(step_name, str) for step_name in step_names), job.call("bill", children, 7)]

    for step_names in ("", "ab"):
        run_family(queue, handler_with(step_names), children, fail)
        assert parent.redrive() == RedriveResult(2, ())
    run_family(queue, handler_with("ab"), children, lambda job: "paid")
    assert parent.result(WAIT_SECONDS_MAX) == ["", "", "paid"]


def test_after_a_rerun_the_old_handle_signals_the_new_job_and_gets_its_output(queue, dead):
    ref = asyncio.run(dead.rerun_async(from_step=NAME, value=None))
    assert (dead.describe().replaced_by, dead.describe().duplicate_of) == (ref, ref)
    assert dead.signal("approval", True)
    assert dead.output_stream() == queue.job(ref).output_stream()
    deliver(queue, lambda job: [*run_steps(job), job.wait_for("approval")])
    assert dead.result(WAIT_SECONDS_MAX) == ["order", None, True]


def test_describe_with_latest_follows_every_rerun_also_after_the_last_replacement_has_ended(queue, dead):
    assert dead.describe(latest=True).state == "dead"
    dead.rerun()
    deliver(queue, fail)
    third = dead.rerun()
    assert dead.describe(latest=True).state == "ready"
    assert (dead.describe().outcome, dead.describe().replaced_by) == ("cancelled", third)
    deliver(queue, lambda job: None)
    assert asyncio.run(dead.describe_async(latest=True)).outcome == "succeeded"


def test_the_old_handle_reruns_and_cancels_the_latest_replacement(queue, dead):
    second = dead.rerun(from_step="fetch", value=b"\xff\x00")
    deliver(queue, fail)
    third = dead.rerun()
    bodies = []
    deliver(queue, lambda job: fail(bodies.append(job.body)))
    assert (third != second, bodies) == (True, [b"\xff\x00"])
    assert dead.cancel()
    assert queue.job(third).describe().outcome == "cancelled"


@pytest.mark.parametrize("method", ["redrive", "rerun"])
def test_a_lost_response_does_not_run_the_job_twice(start_proxy, queue, dead, method):
    # The first request of a redrive changes nothing.
    posts = []
    lost_count = 2 if method == "redrive" else 1

    def is_changing(request):
        if request.path.endswith(method):
            posts.append(request)
        return len(posts) == lost_count

    lose_response = first(1, LOSE_RESPONSE, is_changing)

    def rule(request):
        if queue.describe().ready == 1:
            deliver(queue, fail)
        return lose_response(request)

    result = getattr(Client(start_proxy(rule).url).queue(queue.name).job(dead.ref), method)()
    assert result == (RedriveResult(1, ()) if method == "redrive" else dead.describe().replaced_by)
    assert (queue.describe().ready, queue.describe().dead) == (0, 1)


def test_a_redrive_waits_until_the_dead_letter_has_a_tag(start_proxy, queue, dead):
    unstored = respond(200, json.dumps({"ref": dead.ref, "state": "dead"}), cache_control="no-store")
    hide_letter = first(1, unstored, lambda request: request.path.endswith(dead.ref))
    paths = []
    proxy = start_proxy(lambda request: paths.append(request.path) or hide_letter(request))
    assert Client(proxy.url).queue(queue.name).job(dead.ref).redrive() == RedriveResult(1, ())
    assert [path.endswith(dead.ref) for path in paths] == [True, True, False, False]


def test_a_duplicate_whose_outcome_is_forgotten_leaves_its_dead_original_alone(start_proxy, queue):
    original, ref = queue.send("order", id="order-1"), queue.send("order", id="order-1")
    deliver(queue, fail)
    forgotten = respond(200, json.dumps({"ref": ref, "state": "done", "duplicateOf": original}), cache_control="no-store")
    proxy = start_proxy(lambda request: forgotten if request.path.endswith(ref) else PASS)
    duplicate = Client(proxy.url).queue(queue.name).job(ref)
    with pytest.raises(PicoError, match="not dead"):
        duplicate.rerun()
    assert duplicate.redrive() == RedriveResult(0, ())
    assert queue.job(original).describe().state == "dead"


def test_a_rerun_with_a_new_value_can_keep_all_steps(queue, dead):
    stored = [step.name for step in dead.steps() if step.type == "step"]
    replacement = queue.job(dead.rerun(value="edited", keep_steps=True))
    assert [step.name for step in replacement.steps()] == stored != []


def test_an_invalid_rerun_leaves_the_job_dead(dead):
    with pytest.raises(PicoError, match="the job has stored steps"):
        dead.rerun(value="edited")
    with pytest.raises(TypeError, match="pass the name of a step"):
        dead.rerun(from_step=3)
    with pytest.raises(TypeError):
        dead.rerun(value=object())
    with pytest.raises(PicoError, match='"parse"'):
        dead.rerun(from_step="parse")
    assert dead.describe().state == "dead"


def test_a_retry_follows_an_old_reference_to_the_dead_replacement(queue, dead):
    ref = dead.rerun()
    deliver(queue, fail)
    assert dead.retry()
    assert queue.job(ref).describe().state == "ready"


@pytest.mark.parametrize(("headers", "count"), [({}, 2), ({"pico_subcode": "cannot_rerun"}, 1)])
def test_a_conflict_of_a_read_is_retried_only_if_it_has_no_subcode(start_proxy, queue, dead, headers, count):
    conflict = respond(409, '{"error":"conflict","message":"refused"}', cache_control="no-store", **headers)
    refuse = first(1, conflict, lambda request: request.path.endswith(dead.ref))
    paths = []
    proxy = start_proxy(lambda request: paths.append(request.path) or refuse(request))
    with contextlib.suppress(PicoError):
        Client(proxy.url).queue(queue.name).job(dead.ref).describe()
    assert len(paths) == count


@pytest.mark.parametrize("method", ["retry", "rerun"])
@pytest.mark.parametrize(("second_error", "rounds"), [("bad row y", ["bill (redriven 1)"]), ("a" + "😀" * 600, [])], ids=["new", "same"])
def test_a_parent_reports_the_latest_error_of_a_child_that_has_died_again(pico, queue, name, method, second_error, rounds):
    children = pico.queue(f"{name}-children")
    children.create()
    parent = queue.job(queue.send(None))

    def call_child():
        deliver(queue, lambda job: job.call("bill", children, 7))

    def kill_child(error):
        def reject(_):
            raise PermanentError(error)

        [job] = children.jobs(state="ready")
        deliver(children, reject)
        return children.job(job.ref)

    def run_parent_until_dead():
        wait_until(lambda: (state := parent.describe().state) == "dead" or (state == "ready" and call_child()))

    queue.ensure(attempts_max=1)
    call_child()
    child = kill_child("a" + "😀" * 600)
    run_parent_until_dead()
    getattr(child, method)()
    kill_child(second_error)
    parent.retry()
    run_parent_until_dead()
    assert second_error[:9] in parent.describe().error
    assert [step.name for step in parent.steps(calls=True) if step.type == "call"] == ["bill", *rounds]


def test_a_rerun_does_not_start_a_step_that_has_lost_against_a_kept_sleep(queue, start_worker):
    shipments = []

    async def give_up_on_shipment(job):
        await job.step_async("charge", int)
        await job.sleep_async("deadline", 0)
        await job.step_async("refund", int)
        fail(await job.step_async("mail", int))

    async def race(job):
        await job.step_async("charge", int)
        branches = [asyncio.create_task(job.step_async("ship", shipments.append, 1)), asyncio.create_task(job.sleep_async("deadline", 0))]
        await asyncio.wait(branches, return_when=asyncio.FIRST_COMPLETED)
        await job.step_async("refund", int)
        return await job.step_async("mail", str, "sent")

    job = queue.job(queue.send("order", output=True))
    worker = start_worker(queue, give_up_on_shipment)
    wait_until(lambda: job.describe().state == "dead")
    worker.stop()
    job.rerun(from_step="mail")
    start_worker(queue, race)
    assert (job.result(), shipments) == ("sent", [])


def test_a_rerun_that_would_forget_a_refund_needs_force(queue):
    def handler(job):
        job.step("charge", int)
        try:
            job.step("ship", fail, None)
        except StepError:
            job.step("refund", int)
            raise

    job = queue.job(queue.send("order"))
    deliver(queue, handler)
    with pytest.raises(PicoError, match="confirm with force"):
        job.rerun(from_step="ship")
    assert [step.name for step in queue.job(job.rerun(from_step="ship", force=True)).steps()] == ["charge"]


def test_a_child_waits_for_its_dead_parent_and_then_runs_for_the_rerun(pico, queue, name):
    children = pico.queue(f"{name}-children")
    children.create()
    parent = queue.job(queue.send(None, output=True))

    async def handler(job, mail):
        bill = asyncio.create_task(job.call_async("bill", children, 7))
        return [await job.step_async("mail", mail, "sent"), await bill]

    async def fail_after_call(_):
        await asyncio.to_thread(wait_until, lambda: parent.describe().children is not None)
        fail(None)

    deliver(queue, lambda job: asyncio.run(handler(job, fail_after_call)))
    children.work(fail, until_empty=True)
    assert children.describe().children_of_dead_parents == 1
    parent.rerun(keep_steps=True)
    run_family(queue, lambda job: asyncio.run(handler(job, str)), children, lambda job: job.json() * 2)
    assert parent.result() == ["sent", 14]
