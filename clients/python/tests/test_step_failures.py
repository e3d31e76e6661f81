"""A step gives its stored value or raises its stored failure, and `except Exception` runs for nothing else."""

import asyncio
import contextlib
import math
import pickle
import sys
import threading
from concurrent import futures

import pytest

from picomq_client import Client, JobWarning, PermanentError, RetryLater, Snooze, StepError
from support.proxy import LOSE_RESPONSE, PASS, first, respond
from support.waiting import WAIT_SECONDS_MAX, wait_until

HOUR = 3600
needs_3_11 = pytest.mark.skipif(sys.version_info < (3, 11), reason="needs the task groups of Python 3.11")


@pytest.fixture
def job(queue):
    return queue.job(queue.send(None, output=True))


class CarrierError(Exception):
    code = "no_route"


def fail():
    raise CarrierError("no route") from OSError("unreachable")


def refuse():
    raise PermanentError("refused")


def records_of(job):
    return [(step.type, step.name) for step in job.steps()]


def test_except_runs_only_after_the_last_attempt_and_then_in_every_delivery(queue, job):
    effects = []
    caught = []

    def ship(job):
        effects.append((job.attempt, job.is_last_attempt))
        fail()

    def handler(job):
        try:
            job.step("ship", ship, job)
        except Exception as error:
            caught.append(error)
            job.step("refund", effects.append, "refund")
        if len(caught) == 1:
            raise Snooze(0)
        return job.attempt

    queue.work(handler, until_empty=True)
    assert job.result() == 1
    assert effects == [(1, False), (2, False), (3, True), "refund"]
    assert len(caught) == 2
    for error in [*caught, pickle.loads(pickle.dumps(caught[0]))]:
        assert (type(error), error.step, error.attempts, str(error)) == (StepError, "ship", 3, "no route")
        assert (error.cause.name, error.cause.message, error.cause.code) == ("CarrierError", "no route", "no_route")
        assert (error.cause.cause.name, error.cause.cause.message) == ("OSError", "unreachable")
        assert error.cause.stack.startswith("CarrierError: no route\n  at fail (")


def test_the_attempts_of_a_step_show_neither_in_except_nor_in_a_task_that_has_outlived_it(queue, job):
    async def handler(job):
        caught = asyncio.Event()
        tasks = []

        async def read_later():
            await caught.wait()
            return [job.attempt, job.is_last_attempt]

        async def ship():
            tasks.append(asyncio.create_task(read_later()))
            fail()

        try:
            await job.with_options(attempts_max=2).step_async("ship", ship)
        except StepError:
            caught.set()
            return [await read_later(), await tasks[-1]]

    queue.work(handler, until_empty=True)
    assert job.result() == [[1, False], [1, False]]


def test_an_uncaught_failure_makes_a_dead_letter_at_once_and_on_error_gets_each_error(queue, job):
    reports = []

    def on_error(error, job):
        reports.append((type(error), job.attempt, job.is_last_attempt))

    queue.work(lambda job: job.with_options(attempts_max=2).step("ship", fail), until_empty=True, on_error=on_error)
    assert reports == [(CarrierError, 1, False), (CarrierError, 2, False), (StepError, 1, True)]
    status = job.describe()
    assert (status.state, status.failed_step) == ("dead", "ship")
    assert status.error.startswith("CarrierError: no route: OSError: unreachable\n  at fail (")


def test_an_async_on_error_gets_the_errors_of_an_async_step(queue, job):
    reports = []

    async def on_error(error, job):
        reports.append((type(error), job.attempt))

    queue.work(lambda job: job.with_options(attempts_max=2).step_async("ship", fail), until_empty=True, on_error=on_error)
    assert reports == [(CarrierError, 1), (CarrierError, 2), (StepError, 1)]


def test_a_step_does_not_wait_for_on_error_which_may_need_what_the_hook_holds(queue, job):
    connection = threading.Lock()
    reports = []

    def on_error(error, job):
        with connection:
            reports.append(type(error))

    queue.work(lambda job: job.step("ship", refuse), around=lambda job: connection, until_empty=True, on_error=on_error)
    assert reports == [PermanentError, StepError]


def test_the_log_has_a_warning_for_each_attempt_and_one_error_with_the_original_exception(queue, job, caplog):
    queue.work(lambda job: job.with_options(attempts_max=2).step("ship", fail), until_empty=True)
    assert [(record.levelname, record.exc_info[0]) for record in caplog.records] == [
        ("WARNING", CarrierError),
        ("WARNING", CarrierError),
        ("ERROR", CarrierError),
    ]
    assert f"attempt 1 of the step 'ship' of job {job.ref} failed, and the step will be retried" in caplog.messages[0]
    assert caplog.messages[1].endswith("failed permanently")


def test_a_backoff_puts_the_job_to_sleep_and_a_user_can_end_it(queue, job, start_worker):
    seen_by_hook = []

    @contextlib.contextmanager
    def around(job):
        try:
            yield
        except Snooze as snooze:
            seen_by_hook.append(snooze.__cause__)
            raise

    def handler(job):
        return job.with_options(backoff=HOUR, attempts_max=math.inf).step("ship", lambda: job.attempt > 1 or fail())

    start_worker(queue, handler, around=around)
    wait_until(lambda: job.describe().state == "delayed")
    assert records_of(job) == [("retry", "ship")]
    assert [type(error) for error in seen_by_hook] == [CarrierError]
    assert job.retry()
    assert job.result() is True


def test_retry_later_sets_the_delay_and_counts_and_a_snooze_counts_nothing(queue, job):
    errors = [RetryLater("busy", 0), Snooze(0), RetryLater("busy", 0)]
    attempts = []

    def ship(job):
        attempts.append(job.attempt)
        if errors:
            raise errors.pop(0)

    queue.work(lambda job: job.with_options(backoff=HOUR).step("ship", ship, job), until_empty=True)
    assert attempts == [1, 2, 2, 3]


def test_retries_without_a_backoff_do_not_keep_the_slot(queue, job):
    deliveries = []

    def handler(job):
        deliveries.append(job)
        return job.with_options(backoff=0, attempts_max=20).step("ship", lambda: 20 if job.attempt == 20 else fail())

    queue.work(handler, until_empty=True)
    assert job.result() == 20
    assert len(deliveries) > 1


def test_other_branches_go_on_during_a_backoff(queue, job, start_worker):
    async def mail(job):
        await job.sleep_async("pause", 0.01)
        await job.step_async("mail", int)

    async def handler(job):
        await asyncio.gather(job.with_options(backoff=HOUR).step_async("ship", fail), mail(job))

    start_worker(queue, handler)
    wait_until(lambda: ("step", "mail") in records_of(job))
    assert records_of(job).count(("retry", "ship")) <= 1


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"retries": 3}, "has the option retries; pass attempts_max, backoff or stop"),
        ({"attempts_max": 0}, "has 0 as attempts_max"),
        ({"attempts_max": 1.5}, "has 1.5 as attempts_max"),
        ({"backoff": "1s"}, "has '1s' as backoff"),
        ({"backoff": -1}, "has -1 as backoff"),
        ({"stop": True}, "has True as stop"),
    ],
)
def test_a_bad_option_makes_a_dead_letter_and_gets_past_except(queue, job, options, message):
    effects = []

    def handler(job):
        try:
            job.with_options(**options).step("ship", effects.append, "shipped")
        except Exception:
            effects.append("caught")

    queue.work(handler, until_empty=True)
    assert effects == []
    assert message in job.describe().error
    assert "at handler (" in job.describe().error


def test_a_failed_request_gets_past_except(start_proxy, queue, job):
    denied = respond(403, '{"code": "permission_denied", "message": "denied"}')
    proxy = start_proxy(first(1, denied, lambda request: '"step":' in request.body))
    caught = []

    def handler(job):
        try:
            return job.step("ship", int, job.attempt)
        except Exception as error:
            caught.append(error)

    Client(proxy.url).queue(queue.name).work(handler, until_empty=True)
    assert (job.result(), caught) == (2, [])


def test_lost_responses_store_each_failure_once(start_proxy, queue, job):
    lost = set()

    def lose_each_once(request):
        if '"step":' not in request.body or request.body in lost:
            return PASS
        lost.add(request.body)
        return LOSE_RESPONSE

    Client(start_proxy(lose_each_once).url).queue(queue.name).work(lambda job: job.step("ship", fail), until_empty=True)
    assert [kind for kind, _ in records_of(job)] == ["retry", "retry", "failed", "reopened"]


@pytest.mark.parametrize("halt", ["sleep", "backoff", "mistake"])
def test_gather_does_not_return_a_halt_as_a_result(queue, job, start_worker, halt):
    results = []

    async def handler(job):
        halting = {
            "sleep": lambda: job.sleep_async("b", HOUR),
            "backoff": lambda: job.with_options(backoff=HOUR).step_async("b", fail),
            "mistake": lambda: job.step_async("b", set),
        }
        results.append(await asyncio.gather(job.step_async("a", refuse), halting[halt](), return_exceptions=True))

    start_worker(queue, handler)
    wait_until(lambda: job.describe().state == ("dead" if halt == "mistake" else "delayed"))
    assert results == []


def test_gather_returns_stored_failures_as_results(queue, job):
    async def handler(job):
        results = await asyncio.gather(job.step_async("a", fail), job.step_async("b", int), return_exceptions=True)
        return [type(result).__name__ for result in results]

    queue.work(handler, until_empty=True)
    assert job.result() == ["StepError", "int"]


@needs_3_11
def test_a_task_group_raises_an_exception_only_for_a_stored_failure(queue, job):
    caught = []

    async def handler(job):
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(job.with_options(attempts_max=2, backoff=0.5).step_async("ship", fail))
                group.create_task(job.wait_for_async("approval"))
        except Exception as errors:
            caught.extend(errors.exceptions)
        return await job.step_async("refund", str, "refunded")

    queue.work(handler, until_empty=True)
    assert job.result() == "refunded"
    assert [(error.step, error.attempts) for error in caught] == [("ship", 2)]


def test_the_failure_of_an_inner_step_is_final_for_the_outer_one_and_is_named_in_every_delivery(queue, job):
    caught = []
    reports = []

    def handler(job):
        try:
            job.step("outer", job.step, "inner", fail)
        except StepError as error:
            caught.append((error.step, error.attempts, error.cause.name))
            if len(caught) == 1:
                raise Snooze(0) from None
            raise

    queue.work(handler, until_empty=True, on_error=lambda error, job: reports.append(type(error)))
    assert caught == [("outer", 1, "CarrierError")] * 2
    assert reports == [CarrierError] * 3 + [StepError]
    assert job.describe().failed_step == "inner"


def test_the_retry_of_an_outer_step_gets_the_values_of_its_inner_steps(queue, job):
    runs = []

    def outer(job):
        job.step("inner", runs.append, "inner")
        return job.attempt > 2 or fail()

    queue.work(lambda job: job.with_options(backoff=0).step("outer", outer, job), until_empty=True)
    assert (job.result(), runs) == (True, ["inner"])


@pytest.mark.parametrize("method", ["sleep", "wait_for", "call"])
def test_a_wait_inside_a_step_makes_a_dead_letter(queue, job, method):
    arguments = (queue, None) if method == "call" else (HOUR,)
    queue.work(lambda job: job.step("outer", getattr(job, method), "inner", *arguments), until_empty=True)
    assert "'inner' would put the job to sleep inside the step 'outer'" in job.describe().error
    assert records_of(job) == []


def test_a_wait_that_an_earlier_release_has_begun_inside_a_step_goes_on(node, queue, job, start_worker):
    [message] = node.receive(queue)
    step = {"type": "wait", "name": "answer", "ms": HOUR * 1000, "seen": 0, "outer": "outer"}
    path = f"/_sys/queues/{queue.name}"
    node.request("POST", f"{path}/messages/{job.ref}/steps", {"receipt": message["receipt"], "from": 0, "step": step})
    node.request("POST", f"{path}/settle", {"snooze": [{"receipt": message["receipt"], "delayMs": 0}]})
    job.signal("answer", 7)
    queue.work(lambda job: job.step("outer", job.wait_for, "answer"), until_empty=True)
    assert job.result() == 7


def test_a_redrive_runs_a_failed_step_again_even_if_its_sibling_was_stored_later(queue, job):
    is_fixed = False
    runs = []

    async def handler(job):
        started = asyncio.Event()

        async def pack():
            runs.append("pack")
            started.set()
            await asyncio.to_thread(wait_until, lambda: job._open_steps()._state.handler_state != "running")

        async def ship():
            if not is_fixed:
                await started.wait()
            return is_fixed or refuse()

        return await asyncio.gather(job.step_async("pack", pack), job.step_async("ship", ship))

    queue.work(handler, until_empty=True)
    assert records_of(job) == [("failed", "ship"), ("step", "pack"), ("reopened", "ship")]
    is_fixed = True
    queue.redrive()
    queue.work(handler, until_empty=True)
    assert (job.result(), runs) == ([None, True], ["pack"])


@pytest.mark.parametrize("is_refund_stored", [True, False])
def test_a_redrive_does_not_ship_an_order_that_was_refunded(queue, job, is_refund_stored):
    effects = []

    async def handler(job):
        refunded = asyncio.Event()

        async def refund():
            effects.append("refund")
            if not is_refund_stored:
                refunded.set()
                await asyncio.sleep(HOUR)

        try:
            await job.step_async("ship", lambda: effects.append("ship") if effects else refuse())
        except StepError:
            refunding = asyncio.create_task(job.step_async("refund", refund))
            await (refunding if is_refund_stored else refunded.wait())
            refunding.cancel()
            raise

    queue.work(handler, until_empty=True)
    queue.redrive()
    queue.work(handler, until_empty=True)
    assert job.describe().state == "dead"
    assert set(effects) == {"refund"}


def test_a_timeout_of_the_worker_is_no_failure_of_the_step(queue, job, monkeypatch):
    started = threading.Event()
    monkeypatch.setattr("picomq_client._worker.handling.Handling._has_timed_out", lambda _: started.is_set())
    monkeypatch.setattr("picomq_client._worker.lease_hold.TERM_SECONDS_MAX", 0.1)
    caught = []

    async def hang():
        started.set()
        try:
            await asyncio.sleep(HOUR)
        finally:
            started.clear()
            fail()

    async def handler(job):
        try:
            await job.step_async("ship", hang)
        except Exception as error:
            caught.append(error)

    queue.work(handler, timeout=600, until_empty=True)
    assert (job.describe().state, records_of(job), caught) == ("dead", [], [])


# A step that has lost a race.


@pytest.mark.parametrize("kind", ["cancelled", "not cancelled", "threads"])
def test_a_step_that_has_lost_against_a_signal_is_not_retried_after_the_refund(queue, job, start_worker, kind):
    runs = []

    def ship():
        runs.append(1)
        fail()

    async def race_tasks(job):
        shipping = asyncio.create_task(job.with_options(backoff=HOUR).step_async("ship", ship))
        await asyncio.wait([shipping, asyncio.create_task(job.wait_for_async("stop"))], return_when=asyncio.FIRST_COMPLETED)
        if kind == "cancelled":
            shipping.cancel()
        await job.step_async("refund", int)
        return await job.wait_for_async("close")

    def race_threads(job):
        pool = futures.ThreadPoolExecutor()
        branches = [pool.submit(job.with_options(backoff=HOUR).step, "ship", ship), pool.submit(job.wait_for, "stop")]
        pool.shutdown(wait=False)
        futures.wait(branches, return_when=futures.FIRST_COMPLETED).done.pop().result()
        job.step("refund", int)
        return job.wait_for("close")

    worker = start_worker(queue, race_threads if kind == "threads" else race_tasks)
    wait_until(lambda: job.describe().state == "delayed" and runs)
    worker.stop()
    # The next delivery finds both the backoff and the wait over.
    assert job.retry()
    job.signal("stop", True)
    start_worker(queue, race_threads if kind == "threads" else race_tasks)
    wait_until(lambda: ("wait", "close") in records_of(job) and job.describe().state == "delayed")
    job.signal("close", "closed")
    assert (job.result(), runs) == ("closed", [1])


def test_the_sibling_of_a_failed_step_is_not_retried_after_the_refund(queue, job, start_worker):
    warnings = []
    runs = []

    async def handler(job):
        async def book():
            runs.append(1)
            fail()

        async def ship():
            await asyncio.to_thread(wait_until, lambda: ("retry", "book") in records_of(queue.job(job.ref)))
            refuse()

        try:
            await asyncio.gather(job.with_options(backoff=HOUR).step_async("book", book), job.step_async("ship", ship))
        except StepError:
            await job.step_async("refund", int)
        return await job.wait_for_async("close")

    start_worker(queue, handler, on_error=lambda error, job: isinstance(error, JobWarning) and warnings.append(str(error)))
    wait_until(lambda: warnings and job.describe().state == "delayed")
    assert "does not retry its step 'book' for now" in warnings[0]
    assert job.retry()
    wait_until(lambda: len(warnings) > 1)
    job.signal("close", "closed")
    assert (job.result(), runs) == ("closed", [1])


def test_a_step_is_retried_beside_a_branch_that_goes_from_wait_to_wait(queue, job):
    async def approve(job):
        await job.sleep_async("pause", 0)
        return await job.wait_for_async("shipped")

    async def handler(job):
        def ship():
            return queue.job(job.ref).signal("shipped", "yes") if job.attempt == 3 else fail()

        return await asyncio.gather(job.step_async("ship", ship), approve(job))

    queue.work(handler, until_empty=True)
    assert job.result() == [True, "yes"]


def test_a_step_is_retried_if_the_handler_waits_for_it_again_after_a_reminder(queue, job):
    async def handler(job):
        shipping = asyncio.create_task(job.with_options(backoff=0.5).step_async("ship", lambda: job.attempt > 1 or fail()))
        for name, seconds in [("reminder", 0), ("deadline", HOUR)]:
            timer = asyncio.create_task(job.sleep_async(name, seconds))
            await asyncio.wait([shipping, timer], return_when=asyncio.FIRST_COMPLETED)
        return await shipping

    queue.work(handler, until_empty=True)
    assert job.result() is True


def test_a_stop_event_ends_the_retries_with_a_stored_failure(queue, job):
    reports = []

    def handler(job):
        stop = threading.Event()
        with futures.ThreadPoolExecutor() as pool:
            shipping = pool.submit(job.with_options(backoff=HOUR, stop=stop).step, "ship", fail)
            job.step("watch", wait_until, lambda: ("retry", "ship") in records_of(queue.job(job.ref)))
            stop.set()
            error = shipping.exception(WAIT_SECONDS_MAX)
        return [error.step, error.attempts, str(error)]

    queue.work(handler, until_empty=True, on_error=lambda error, job: reports.append(type(error)))
    assert job.result() == ["ship", 1, "the step's stop event was set"]
    assert reports == [CarrierError]


# A step that nothing awaits.


def forgetting(function, **options):
    tasks = []

    async def handler(job):
        tasks.append(asyncio.create_task(job.with_options(**options).step_async("notify", function, job)))
        return await job.step_async("save", str, "saved")

    return handler


def test_a_step_that_nothing_awaits_is_retried_before_its_job_succeeds(queue, job):
    attempts = []

    def notify(job):
        attempts.append(job.attempt)
        return job.attempt == 3 or fail()

    queue.work(forgetting(notify, backoff=0.3), until_empty=True)
    assert (job.result(), attempts) == ("saved", [1, 2, 3])


@pytest.mark.parametrize("attempts_max", [1, 2], ids=["before the return", "after the return"])
def test_a_failed_step_that_nothing_awaits_makes_a_dead_letter(queue, job, attempts_max):
    queue.work(forgetting(lambda job: fail(), attempts_max=attempts_max, backoff=0.3), until_empty=True)
    status = job.describe()
    assert (status.state, status.failed_step) == ("dead", "notify")


def test_a_failure_that_the_handler_has_awaited_in_a_task_does_not_fail_the_job(queue, job):
    async def handler(job):
        with contextlib.suppress(StepError):
            await asyncio.create_task(job.step_async("notify", refuse))
        return "done"

    queue.work(handler, until_empty=True)
    assert job.result() == "done"
