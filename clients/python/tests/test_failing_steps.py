import asyncio
import contextlib
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest

from picomq_client import PermanentError, StepError
from picomq_client.testing import fail_each_step_once, fast_forward, raise_error

DAY = 86_400


@pytest.fixture
def queue(pico, name):
    """A failure that used an attempt would end the job, and one with a backoff would make the test hang."""
    queue = pico.queue(name)
    queue.create(lease=600, attempts_max=1, backoff=DAY, backoff_max=DAY)
    return queue


@pytest.fixture
def run(queue):
    def run(handler, on_error=raise_error):
        job = queue.job(queue.send(None, output=True))
        queue.work(fail_each_step_once(handler), until_empty=True, on_error=on_error)
        return job.result()

    return run


def pay_and_ship(job):
    return [job.step("pay", str, "paid"), job.step("ship", str, "shipped")]


async def pay_and_ship_async(job):
    return [await job.step_async("pay", str, "paid"), await job.step_async("ship", str, "shipped")]


def test_a_handler_that_releases_its_connection_only_after_a_return_or_an_exception_leaks_one_for_each_step(run):
    connections = []

    def handler(job):
        connections.append("used")
        try:
            result = pay_and_ship(job)
        except Exception:
            connections.pop()
            raise
        connections.pop()
        return result

    assert (run(handler), len(connections)) == (["paid", "shipped"], 2)


def test_a_handler_that_releases_its_connection_in_a_finally_leaks_none(run):
    connections = []

    def handler(job):
        connections.append("used")
        try:
            return pay_and_ship(job)
        finally:
            connections.pop()

    assert (run(handler), connections) == (["paid", "shipped"], [])


def test_a_finally_that_removes_what_a_later_step_needs_fails_the_test(run, tmp_path):
    invoice = tmp_path / "invoice"

    def handler(job):
        try:
            job.step("render", invoice.write_text, "7 euros")
            job.step("upload", invoice.read_text)
        finally:
            invoice.unlink(missing_ok=True)

    with pytest.raises(FileNotFoundError):
        run(handler)


@pytest.mark.parametrize("kind", ["plain", "async", "returns a coroutine"])
def test_code_outside_steps_runs_again_and_each_function_runs_once_as_attempt_1(run, kind):
    events = []

    def work(job, name):
        events.append(f"{name} {job.attempt}")

    def handler(job):
        events.append("top")
        for name in ("pay", "ship"):
            with contextlib.suppress(Exception):
                job.with_options(attempts_max=1).step(name, work, job, name)
        events.append("end")

    async def async_handler(job):
        events.append("top")
        for name in ("pay", "ship"):
            await job.step_async(name, work, job, name)
        events.append("end")

    run({"plain": handler, "async": async_handler, "returns a coroutine": lambda job: async_handler(job)}[kind])
    assert events == ["top", "top", "pay 1", "top", "ship 1", "end", "top", "end"]


def test_each_job_has_its_own_failures_and_one_without_steps_runs_once(queue):
    counts = {"first": 0, "second": 0, "none": 0}

    def handler(job):
        counts[job.json()] += 1
        if job.json() != "none":
            job.step("pay", int)

    queue.send_many(list(counts))
    queue.work(fail_each_step_once(handler), until_empty=True, on_error=raise_error)
    assert counts == {"first": 3, "second": 3, "none": 1}


def test_the_own_failure_of_a_step_still_reaches_its_except(run):
    def ship():
        raise PermanentError("no route")

    def handler(job):
        try:
            return job.step("ship", ship)
        except StepError as error:
            return job.step("refund", str, error)

    assert run(handler, on_error=lambda error, job: None) == "no route"


def test_a_step_beside_one_that_fails_permanently_is_not_held_back_like_the_loser_of_a_race(run):
    errors = []
    starts = []

    def ship():
        raise PermanentError("no route")

    async def handler(job):
        starts.append(job.ref)
        outcomes = await asyncio.gather(job.step_async("ship", ship), job.step_async("pay", str, "paid"), return_exceptions=True)
        return [str(outcome) for outcome in outcomes]

    assert run(handler, on_error=lambda error, job: errors.append(str(error))) == ["no route", "paid"]
    assert (errors, len(starts)) == (["no route"], 3)


def test_a_step_within_another_does_not_make_the_outer_function_run_again(run):
    attempts = []
    assert run(lambda job: job.step("outer", lambda: attempts.append(1) or job.step("inner", str, "packed"))) == "packed"
    assert attempts == [1]


async def first_of(*branches):
    tasks = [asyncio.ensure_future(branch) for branch in branches]
    done, pending = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    for task in pending:
        task.cancel()
    return done.pop().result()


@pytest.mark.parametrize("order", [1, -1])
def test_a_quick_branch_of_several_steps_still_wins_against_a_slow_step(run, order):
    async def handler(job):
        return await first_of(*[pay_and_ship_async(job), job.step_async("slow", asyncio.sleep, DAY)][::order])

    assert run(handler) == ["paid", "shipped"]


def test_steps_beside_an_open_wait_fail_and_still_win_against_a_sleep_under_fast_forward(queue):
    attempts = []

    async def handler(job):
        attempts.append(job.attempt)
        return await first_of(pay_and_ship_async(job), job.sleep_async("deadline", DAY))

    job = queue.job(queue.send(None, output=True))
    with fast_forward(job):
        queue.work(fail_each_step_once(handler), until_empty=True, on_error=raise_error)
    assert (job.result(), attempts) == (["paid", "shipped"], [1] * 4)


def test_steps_in_threads_each_run_once(run):
    names = []

    def handler(job):
        with ThreadPoolExecutor() as pool:
            futures = [pool.submit(job.step, name, lambda name: names.append(name) or name, name) for name in "abc"]
            return [future.result() for future in futures]

    assert (run(handler), sorted(names)) == (["a", "b", "c"], ["a", "b", "c"])


def test_a_child_is_sent_once_and_the_steps_before_and_after_its_call_fail(pico, name, run, start_worker):
    children = pico.queue(f"{name}-children")
    children.create(lease=600, attempts_max=1)
    events = []
    start_worker(children, fail_each_step_once(lambda job: job.step("print", lambda: events.append("print") or f"for {job.json()}")))

    def handler(job):
        job.step("pay", events.append, "pay")
        label = job.call("label", children, "ada")
        events.append("labelled")
        return job.step("ship", str, label)

    assert run(handler) == "for ada"
    assert events == ["pay", "print", "labelled", "labelled", "labelled"]


def test_a_job_that_takes_the_next_jobs_of_its_key_gets_each_of_them_once(pico, name):
    answered = []

    def handler(job):
        answers = []
        text = job.json()
        while text is not None:
            answers.append(job.step(f"answer {len(answers)}", lambda text: answered.append(text) or text.upper(), text))
            text = job.next(f"message {len(answers)}", 0)
        return answers

    queue = pico.queue(name)
    queue.create(lease=600, attempts_max=1, ordered=True)
    refs = queue.send_many(["a", "b", "c"], key="ada", output=True)
    queue.work(fail_each_step_once(handler), until_empty=True, on_error=raise_error)
    assert (queue.job(refs[0]).result(), answered) == (["A", "B", "C"], ["a", "b", "c"])


def test_a_job_whose_steps_have_other_names_in_each_delivery_ends_and_has_repeated_their_effects(run):
    effects = []
    run(lambda job: [job.step(f"{name} {uuid.uuid4()}", effects.append, name) for name in ("pay", "ship")])
    assert effects == ["pay", "ship", "pay", "ship"]


def test_anything_but_a_handler_is_refused():
    with pytest.raises(TypeError, match="pass a function that takes a job"):
        fail_each_step_once(None)


def test_a_reader_gets_each_report_once(queue):
    def handler(job):
        for name in ("pay", "ship"):
            job.report("working")
            job.step(name, job.report, name)
        job.report("done")

    handle = queue.job(queue.send(None, output=True))
    queue.work(fail_each_step_once(handler), until_empty=True, on_error=raise_error)
    reports = []
    handle.result(on_progress=reports.append)
    assert reports == ["working", "pay", "working", "ship", "done"]


def test_a_handler_that_only_waits_starts_again_after_it_has_returned(run):
    answers = []
    run(lambda job: answers.append(job.wait_for("approval", 0)))
    assert answers == [None, None]


def test_later_steps_fail_although_a_failed_step_does_not_start_again(run):
    starts = []

    def handler(job):
        starts.append(job.ref)
        if len(starts) == 1:
            job.step("greet", str)
        job.step("pay", str)

    run(handler)
    assert len(starts) == 4
