"""The work of a replay grows in proportion to the number of steps."""

from types import SimpleNamespace

from picomq_client._worker.steps.calls import Call, OpenCalls
from picomq_client._worker.steps.order import Order
from picomq_client._worker.steps.records import RecordedCall, Records

STEP_COUNT = 200


def test_a_replay_looks_at_each_record_only_a_few_times(monkeypatch):
    records = Records()
    for number in range(STEP_COUNT):
        records.add({"type": "step", "name": f"inner {number}", "seen": 2 * number, "outer": f"step {number}"})
        records.add({"type": "step", "name": f"step {number}", "seen": 2 * number})
    reads = []
    monkeypatch.setattr(RecordedCall, "__getattribute__", lambda call, name: reads.append(name) or object.__getattribute__(call, name))

    order = Order(records)
    for number in range(STEP_COUNT):
        start = records.find("value", f"step {number}")
        call = SimpleNamespace(start=start, place=start["index"])
        assert order.must_hold(call)
        order.note_call(start["name"])
        assert not order.must_hold(call)
        order.note_given(start["name"], call.place)
    assert len(reads) < STEP_COUNT * 20


def test_held_calls_come_in_the_order_of_their_places_without_those_that_have_moved_on():
    calls = OpenCalls()
    by_place = {place: Call("step", f"step {place}", None) for place in (3, 0, 2, 1)}
    for place, call in by_place.items():
        call.place = place
        calls.move(call, "held")
    calls.move(by_place[1], "calling")

    places = []
    while (call := calls.earliest_held()) is not None:
        places.append(call.place)
        calls.move(call, None)
    assert places == [0, 2, 3]


def test_only_open_calls_that_lack_a_mark_of_a_race_are_looked_at_again():
    calls = OpenCalls()
    marked, unawaited, ended = steps = [Call("step", name, None) for name in "abc"]
    for step in steps:
        calls.move(step, "held")
        step.is_overtaken = step.has_rival = True
    marked.was_awaited = True
    calls.move(ended, None)
    assert calls.without_all_marks_of_race() == [unawaited]
