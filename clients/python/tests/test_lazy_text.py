"""Django's lazy strings, wherever the client takes text or JSON."""

import asyncio
import dataclasses
import gc
import json
import subprocess
import sys
from collections.abc import Iterable
from types import MappingProxyType

import pytest
from django.utils import translation
from django.utils.functional import lazy
from pydantic import BaseModel

from picomq_client._json import encode_json
from support.django_setup import set_up_django

set_up_django()

YES = translation.gettext_lazy("Yes")


@pytest.mark.parametrize("is_async", [False, True])
def test_a_job_has_the_texts_of_its_senders_language(queue, is_async):
    options = {"key": YES, "id": YES, "headers": {YES: YES}}

    async def send():
        with translation.override("de"):
            return await queue.send_async({YES: [YES]}, **options) if is_async else queue.send({YES: [YES]}, **options)

    asyncio.run(send())
    jobs = []
    queue.work(jobs.append, until_empty=True)
    assert [(job.json(), job.key, job.id, job.headers["Ja"]) for job in jobs] == [({"Ja": ["Ja"]}, "Ja", "Ja", "Ja")]


def test_steps_reports_and_results_take_lazy_strings(queue):
    def handle(job):
        job.report(YES)
        return [YES, job.step("step", lambda: {YES: YES})]

    job = queue.job(queue.send(None, output=True))
    queue.work(handle, until_empty=True)
    reports = []
    assert job.result(on_progress=reports.append) == ["Yes", {"Yes": "Yes"}]
    assert reports == ["Yes"]


@dataclasses.dataclass(frozen=True)
class Answer:
    text: object


def answer(job):
    return {YES: (Answer(YES),)}


async def activate_and_answer(job):
    translation.activate("de")
    return answer(job)


@pytest.mark.parametrize(("handler", "around"), [(answer, lambda job: translation.override("de")), (activate_and_answer, None)])
def test_a_result_has_the_language_of_its_handler(queue, handler, around):
    job = queue.job(queue.send(None, output=True))
    queue.work(handler, until_empty=True, around=around)
    assert job.result() == {"Ja": [{"text": "Ja"}]}


def test_a_result_with_a_cycle_does_not_fail_the_job(queue):
    cycle = [YES]
    cycle.append(cycle)
    job = queue.job(queue.send(None, output=True))
    # The encoder reaches the recursion limit, where a collection could not run the finalizers of earlier tests' objects.
    gc.disable()
    try:
        queue.work(lambda job: cycle, until_empty=True)
    finally:
        gc.enable()
    assert job.describe().outcome == "succeeded"


def test_the_outbox_schedules_and_appends_take_lazy_strings(pico, queue):
    options = {"key": YES, "headers": {YES: YES}}
    assert queue.outbox_statement(YES, **options) == queue.outbox_statement("Yes", key="Yes", headers={"Yes": "Yes"})
    schedule = queue.schedule("rarely", YES, every=300 * 86_400, **options)
    pico.stream(queue.name).append(YES, **options)
    [job] = queue.jobs()
    assert [(each.json(), each.key, each.headers["Yes"]) for each in (schedule, job.message)] == [("Yes", "Yes", "Yes")] * 2


def test_a_lazy_key_does_not_empty_the_iterable_of_an_earlier_model():
    class Numbers(BaseModel):
        values: Iterable[int]

    assert json.loads(encode_json([Numbers(values=[1]), MappingProxyType({YES: 2})])) == [{"values": [1]}, {"Yes": 2}]


def test_a_lazy_list_is_not_text_and_a_lazy_string_is_not_a_list(queue):
    with pytest.raises(TypeError, match="cannot be encoded"):
        queue.send(lazy(list, list)())
    with pytest.raises(TypeError, match="pass a list"):
        queue.send_many(YES)


def test_the_client_does_not_import_django():
    script = "import sys, picomq_client; picomq_client.NewJob(1, key='a'); print('django' in sys.modules)"
    assert subprocess.check_output([sys.executable, "-c", script], text=True) == "False\n"
