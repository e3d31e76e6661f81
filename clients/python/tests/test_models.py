"""Pydantic models that would lose a secret, NaN or an infinity in JSON."""

import collections
import dataclasses
import datetime
import json
import subprocess
import sys
from collections.abc import Iterable
from math import inf, nan
from typing import Annotated, Any

import pydantic
import pytest
from pydantic import BaseModel, Field, PlainSerializer, RootModel, Secret, SecretBytes, SecretStr, WrapSerializer

from picomq_client import JobError
from picomq_client._json import encode_json

PASSWORD = "correct horse"
SECRET = SecretStr(PASSWORD)
STARS = "**********"


class Login(BaseModel, frozen=True):
    password: SecretStr = SECRET


class RenamedInJson(Login, frozen=True):
    @pydantic.model_serializer(when_used="json")
    def serialize(self):
        return {"other": self.password}


class OmittedInJson(Login, frozen=True):
    @pydantic.model_serializer(when_used="json")
    def serialize(self):
        return {}


class Extras(BaseModel, extra="allow"):
    pass


class Salary(Secret[int]):
    def _display(self):
        return "hidden"


@dataclasses.dataclass
class Box:
    content: Any


def model(annotation, value, **config):
    return pydantic.create_model("Model", a=(annotation, ...), __config__=config)(a=value)


def typed(inner):
    return model(type(inner), inner)


def computed(value):
    class Computed(BaseModel):
        @pydantic.computed_field
        def total(self) -> Any:
            return value

    return Computed()


def renamed(value):
    class Renamed(BaseModel):
        @pydantic.model_serializer
        def serialize(self):
            return {"other": value}

    return Renamed()


def serialized(annotation, value, function, when_used):
    class Serialized(BaseModel):
        a: annotation

        @pydantic.field_serializer("a", when_used=when_used)
        def serialize(self, value):
            return function(value)

    return Serialized(a=value)


def refusal_of(value, error_type=ValueError):
    with pytest.raises(error_type, match="cannot be encoded as JSON") as raised:
        encode_json(value)
    assert PASSWORD not in str(raised.value)
    return str(raised.value)


@pytest.mark.parametrize(("part", "problem"), [(SECRET, "a secret"), (nan, "nan"), (-inf, "-inf")])
@pytest.mark.parametrize(
    ("wrap", "path"),
    [
        (lambda part: model(type(part), part), "a"),
        (lambda part: model(Any, part), "a"),
        (lambda part: model(list, [None, (1, part)]), "a[1][1]"),
        (lambda part: model(collections.deque, [part]), "a[0]"),
        (lambda part: model(set, {part}), "a[0]"),
        (lambda part: model(dict, {"b c": {7: part}}), "a['b c'][7]"),
        (lambda part: model(dict, {datetime.datetime(2026, 1, 2): part}), "a[datetime.datetime(2026, 1, 2, 0, 0)]"),
        (lambda part: model(Box, Box(part)), "a.content"),
        (lambda part: typed(model(Any, part)), "a.a"),
        (lambda part: model(Any, [model(Any, part)]), "a[0].a"),
        (lambda part: model(Annotated[Any, Field(serialization_alias="b")], model(Any, part)), "b.a"),
        (lambda part: model(Annotated[Any, WrapSerializer(lambda value, inner: inner(value))], part), "a"),
        (lambda part: serialized(Any, part, lambda value: value, "json"), "a"),
        (lambda part: {"boxes": [Box(model(Any, part))]}, "boxes[0].content.a"),
        (lambda part: Extras(more=part), "more"),
        (lambda part: RootModel[list]([part]), "[0]"),
        (lambda part: [RootModel[Any](part)], "[0]"),
        (computed, "total"),
        (lambda part: computed(model(Any, part)), "total.a"),
        (renamed, "other"),
    ],
)
def test_a_loss_is_rejected_with_its_path(wrap, path, part, problem):
    assert f"the field {path} is {problem}," in refusal_of(wrap(part))


@pytest.mark.parametrize(
    ("annotation", "value", "path"),
    [
        (SecretBytes, PASSWORD.encode(), "a"),
        (Secret[list[str]], [PASSWORD], "a"),
        (Secret[int], 0, "a"),
        (Salary, 7, "a"),
        (set[Login], {Login()}, "a[0].password"),
        (dict[SecretStr, int], {PASSWORD: 1}, "a.keys()"),
        (Iterable[SecretStr], [PASSWORD], "a"),
        (Iterable[Login], [Login()], "a"),
        (RenamedInJson, RenamedInJson(), "a.password"),
    ],
)
def test_every_kind_of_secret_is_rejected(annotation, value, path):
    assert f"the field {path} is a secret" in refusal_of(model(annotation, value))


@pytest.mark.parametrize(("value", "subject"), [(SECRET, "the value"), ({"box": Box(SECRET)}, "the field box.content")])
def test_a_secret_outside_a_model_is_rejected(value, subject):
    assert f"{subject} is a secret" in refusal_of(value, TypeError)


def test_the_remedy_for_a_pydantic_dataclass_names_no_serializer_because_none_is_applied():
    @pydantic.dataclasses.dataclass
    class Account:
        password: SecretStr

    assert refusal_of(Account(SECRET), TypeError).endswith("; leave it out, or pass its get_secret_value()")


@pytest.mark.parametrize(("value", "error_type"), [(Login(), ValueError), ({"password": SECRET}, TypeError)])
def test_a_secret_is_rejected_in_a_schedule_and_in_an_outbox_statement(queue, value, error_type):
    calls = [
        lambda: queue.schedule("login", value, every=3600),
        lambda: queue.outbox_statement(value),
        lambda: queue.outbox_batch_statement([1, value]),
    ]
    for call in calls:
        with pytest.raises(error_type, match="the field password is a secret"):
            call()
    assert list(queue.schedules()) == []


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        (model(str, STARS), {"a": STARS}),
        (model(tuple[OmittedInJson, str], (OmittedInJson(), STARS)), {"a": [{}, STARS]}),
        (model(SecretStr, ""), {"a": ""}),
        (model(SecretBytes, b""), {"a": ""}),
        (model(SecretStr | None, None), {"a": None}),
        (model(Annotated[SecretStr, Field(exclude=True)], PASSWORD), {}),
        (model(Annotated[Any, Field(exclude=True)], nan), {}),
        (model(Any, nan, ser_json_inf_nan="null"), {"a": None}),
        (model(Iterable[int], [1, 2]), {"a": [1, 2]}),
        (model(list[Annotated[float, PlainSerializer(lambda _: None, when_used="json")]], [nan]), {"a": [None]}),
    ],
)
def test_a_model_without_a_loss_is_encoded(value, expected):
    assert json.loads(encode_json(value)) == expected


@pytest.mark.parametrize("when_used", ["always", "json"])
@pytest.mark.parametrize(
    ("annotation", "value", "function", "expected"),
    [(SecretStr, PASSWORD, SecretStr.get_secret_value, PASSWORD), (float, nan, lambda _: None, None), (Any, inf, str, "inf")],
)
def test_a_serializer_can_map_a_value_on_purpose(annotation, value, function, expected, when_used):
    inner = serialized(annotation, value, function, when_used)
    assert json.loads(encode_json([inner, typed(inner), model(Any, inner)])) == [{"a": expected}, *[{"a": {"a": expected}}] * 2]


@pytest.mark.parametrize("value", [model(SecretStr, PASSWORD), model(Any, nan)])
def test_a_call_with_a_loss_stores_nothing(pico, queue, name, value):
    job = queue.job(queue.send("first"))
    stream = pico.stream(f"/{name}-stream")
    calls = [queue.send, lambda value: queue.send_many([1, value]), lambda value: job.signal("go", value), stream.append]
    for call in calls:
        with pytest.raises(ValueError, match=r"the field (value\.)?a is"):
            call(value)
    assert job.steps() == []
    bodies = []
    queue.work(lambda job: bodies.append(job.json()), until_empty=True)
    assert bodies == ["first"]


LOSSY_VALUES = [model(SecretStr, PASSWORD), {"a": SECRET}, model(Any, nan), model(float, inf)]


@pytest.mark.parametrize("value", LOSSY_VALUES)
def test_a_report_and_a_result_are_refused(queue, value):
    def handler(job):
        job.report(value)
        job.report(value)
        return value

    reports = []
    warnings = []
    job = queue.job(queue.send(None, output=True))
    queue.work(handler, until_empty=True, on_error=lambda error, _: warnings.append(str(error)))
    with pytest.raises(JobError) as caught:
        job.result(on_progress=reports.append)
    assert (caught.value.outcome, reports) == ("succeeded", [])
    for subject, warning in zip(["a report", "the result"], warnings, strict=True):
        assert subject in warning
        assert "the field a is" in warning
        assert PASSWORD not in warning


@pytest.mark.parametrize("value", LOSSY_VALUES)
def test_the_value_of_a_step_is_refused(queue, value):
    calls = []
    job = queue.job(queue.send(None))
    queue.work(lambda job: job.step("fetch", lambda: calls.append(1) or value), until_empty=True, on_error=lambda error, job: None)
    status = job.describe()
    assert (status.state, calls) == ("dead", [1])
    assert "its value cannot be stored" in status.error
    assert "the field a is" in status.error
    assert PASSWORD not in status.error


def test_a_handler_gets_a_field_under_its_serialization_alias(queue):
    bodies = []
    queue.send(model(Annotated[int, Field(serialization_alias="userId")], 7))
    queue.work(lambda job: bodies.append(job.json()), until_empty=True)
    assert bodies == [{"userId": 7}]


def test_the_package_does_not_import_pydantic():
    program = "import sys, picomq_client; print([name for name in sys.modules if name.startswith('pydantic')])"
    assert subprocess.check_output([sys.executable, "-c", program], text=True) == "[]\n"


class Square(BaseModel):
    side: int = Field(alias="Side")

    @pydantic.computed_field
    def area(self) -> int:
        return self.side**2


@pytest.mark.parametrize(
    ("annotation", "given"),
    [
        (pydantic.Json, '{"a":[1]}'),
        (pydantic.Json, "null"),
        (pydantic.Json[str], '"text"'),
        (pydantic.Json[Square], '{"Side":3}'),
        (dict[str, list[pydantic.Json[int] | None]], {"a": ["1", None]}),
    ],
)
def test_a_json_field_validates_back_and_computed_fields_stay(annotation, given):
    model = pydantic.create_model("WithJson", __base__=Square, data=(annotation, ...))(Side=2, data=given)
    encoded = encode_json(model)
    assert json.loads(encoded) == {"Side": 2, "area": 4, "data": given}
    assert type(model).model_validate_json(encoded) == model


def test_a_secret_in_a_json_field_is_still_a_loss():
    with pytest.raises(ValueError, match="is a secret"):
        encode_json(RootModel[pydantic.Json[Login]]('{"password": "x"}'))


def test_a_serializer_with_a_form_for_round_trips_keeps_its_usual_form():
    serializer = PlainSerializer(lambda value, info: "7" if info.round_trip else "seven")
    assert encode_json(RootModel[Annotated[int, serializer]](7)) == b'"seven"'
