"""Creating a queue, and changing and reading its settings."""

import dataclasses
import json
import math
import typing
from datetime import timedelta

import pytest

from picomq_client import Client, PicoError, Queue, QueueSettings, QueueSettingsInput
from picomq_client._queue.settings import SETTINGS
from support.proxy import LOSE_RESPONSE, first
from support.typescript import run_typescript


def test_python_has_every_setting_of_the_server_with_its_unit_and_default(node, queue):
    declared = run_typescript("declared-settings", node, queue)
    assert {setting.server_name for setting in SETTINGS.values()} == set(declared)
    for name, setting in SETTINGS.items():
        declaration = declared[setting.server_name]
        assert setting.is_removable == ("ifNull" in declaration), name
        for kind in ("duration", "stream"):
            assert (setting.kind == kind) == (declaration["type"]["kind"] == kind), name
        if "default" in declaration:
            assert getattr(QueueSettings(), name) == setting.decode(declaration["default"]), name


def test_every_setting_has_a_type_and_an_explanation():
    assert list(typing.get_type_hints(QueueSettingsInput)) == list(SETTINGS)
    assert [name for name in SETTINGS if f" {name}: " not in Queue.create.__doc__] == []


@pytest.mark.parametrize("method", [Queue.create, Queue.ensure])
def test_describe_returns_the_settings_that_were_given(pico, name, method):
    settings = QueueSettings(
        attempts_max=2,
        backoff=1.1,
        backoff_max=7,
        lease=90,
        delay=0.25,
        deduplication=0,
        fair=True,
        concurrency_max=8,
        key_concurrency_max=3,
        rate_max=100,
        rate_period=60,
        key_rate_max=5,
        key_rate_period=2,
        history_max=0,
        output_ttl=600,
        hide_errors=False,
        source=f"/{name}-source",
        start="now",
        trim=False,
        dead_letters=f"/{name}-failed",
        finished_jobs=f"/{name}-finished",
        paused=True,
        protected=True,
        labels={"team_name": "billing"},
    )
    queue = pico.queue(name)
    assert [method(queue, **dataclasses.asdict(settings)) for _ in range(2)] == [True, False]
    assert queue.describe().settings == settings
    assert queue.update_settings(finished_jobs=None).settings.finished_jobs is None


def test_ensure_changes_only_the_given_settings_even_if_a_response_is_lost(queue, start_proxy):
    before = queue.update_settings(paused=True).settings
    proxy = start_proxy(first(1, LOSE_RESPONSE))
    assert not Client(proxy.url).queue(queue.name).ensure(lease=timedelta(minutes=2), backoff=None)
    assert queue.describe().settings == dataclasses.replace(before, lease=120, paused=True)


@pytest.mark.parametrize("method", [Queue.ensure, Queue.update_settings])
def test_limits_and_labels_can_be_removed(queue, method):
    limits = ["attempts_max", "concurrency_max", "key_concurrency_max", "rate_max"]
    before = queue.describe().settings
    method(queue, **dict.fromkeys(limits, 2), labels={"a": "1", "b": "2"})
    method(queue, **dict.fromkeys(limits, math.inf), labels={"a": None})
    assert queue.describe().settings == dataclasses.replace(before, attempts_max=None, labels={"b": "2"})


def test_update_settings_removes_a_setting_that_is_none_but_never_makes_retries_endless(queue):
    limits = ["concurrency_max", "key_concurrency_max", "rate_max"]
    before = queue.describe().settings
    queue.update_settings(**dict.fromkeys(limits, 2), dead_letters=f"{queue.name}-failed")
    queue.update_settings(**dict.fromkeys(limits), dead_letters=None)
    with pytest.raises(ValueError, match=r"attempts_max is None; .*math\.inf"):
        queue.update_settings(attempts_max=None, paused=True)
    assert queue.describe().settings == before


@pytest.mark.parametrize("method", [Queue.create, Queue.ensure])
def test_create_and_ensure_take_none_as_not_given(pico, name, method):
    queue = pico.queue(name)
    method(queue, attempts_max=None, rate_max=7)
    assert not method(queue, **dict.fromkeys(SETTINGS))
    settings = queue.describe().settings
    assert (settings.attempts_max, settings.rate_max) == (10, 7)


def test_a_status_has_the_totals_and_can_be_hashed_and_served_as_json(queue):
    queue.send_many([1, 0])
    queue.work(lambda job: 1 / job.json(), until_empty=True)
    status = queue.update_settings(attempts_max=math.inf)
    assert (status.succeeded, status.failed, status.lost, status.blocked, status.stalled) == (1, 3, 0, 0, None)
    assert status in {status}
    assert json.loads(json.dumps(dataclasses.asdict(status), allow_nan=False))["settings"]["attempts_max"] is None


@pytest.mark.parametrize(
    ("method", "settings", "code", "message"),
    [
        (Queue.create, {"lease": 5}, "conflict", "exists with lease 600 s; leave that setting out, or call ensure to change it"),
        (Queue.create, {"rate_max": 5}, "conflict", "exists with rate_max None;"),
        (Queue.ensure, {"lease": 0.5}, "bad_request", "lease must be from 1 s to 43200 s; it is 0.5 s"),
        (Queue.ensure, {"attempts_max": 0}, "bad_request", "attempts_max must be a whole number from 1 to 1000000; it is 0;"),
        (Queue.ensure, {"paused": "leaseMs 5"}, "bad_request", 'paused must be True or False; it is the string "leaseMs 5"'),
        (Queue.update_settings, {"ordered": True}, "conflict", "is False and cannot be changed"),
    ],
)
def test_a_rejection_has_pythons_names_and_units_and_leaves_the_users_text_alone(pico, name, method, settings, code, message):
    queue = pico.queue(f"{name}-leaseMs-7")
    queue.create(lease=600)
    with pytest.raises(PicoError, match=message) as caught:
        method(queue, **settings)
    assert (caught.value.code, caught.value.outcome_unknown) == (code, False)
    assert f"/_sys/queues/{queue.name}: " in str(caught.value)


@pytest.mark.parametrize("method", [Queue.create, Queue.ensure, Queue.update_settings])
def test_an_unknown_setting_is_rejected_with_the_known_ones(queue, method):
    with pytest.raises(TypeError, match="no setting 'max_retries'; pass any of attempts_max, "):
        method(queue, paused=True, max_retries=None)
    assert not queue.describe().settings.paused
