"""The work of a replay grows in proportion to the number of steps."""

from types import SimpleNamespace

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
