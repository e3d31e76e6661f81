"""Creating topics, changing them and listing them."""

import asyncio
import typing
from datetime import timedelta

import pytest

from picomq_client import Client, PicoError, StreamSettingsInput
from picomq_client._topic.settings import SETTINGS, CreateSettings
from support.proxy import LOSE_RESPONSE, first, respond
from support.typescript import run_typescript


@pytest.fixture
def topic(pico, name):
    return pico.topic(name)


def active_ids(layout):
    return [segment.id for segment in layout.segments if segment.state == "active"]


def test_python_has_every_setting_of_the_server_with_its_unit(node, topic):
    declared = {setting["name"]: setting for setting in run_typescript("declared-stream-settings", node, topic)}
    assert {setting.server_name for setting in SETTINGS.values()} == set(declared)
    assert set(typing.get_type_hints(StreamSettingsInput)) == set(SETTINGS)
    for name, setting in SETTINGS.items():
        assert (setting.kind == "duration") == (declared[setting.server_name]["type"]["kind"] == "duration"), name
        assert (name in CreateSettings.__annotations__) == ("header" in declared[setting.server_name]), name


def test_create_takes_the_settings_and_rejects_others_later(topic):
    given = {"retention": 90.5, "retention_bytes": 10**9, "compact": True, "value_format": "registry", "key_format": "registry"}
    assert topic.create(partitions=3, **given)
    assert not topic.create(partitions=3, **given)
    settings = topic.settings()
    assert {name: getattr(settings, name) for name in given} == given
    assert (settings.partitions, settings.min_segments, settings.split_after) == (3, None, None)
    with pytest.raises(PicoError, match="call ensure instead of create"):
        topic.create(partitions=4, **given)


def test_ensure_changes_what_it_names_and_never_removes_partitions(topic):
    assert topic.ensure(retention=60)
    assert not topic.ensure(partitions=4, protected=True)
    assert not topic.ensure(partitions=2, retention=timedelta(days=1), protected=None)
    settings = topic.settings()
    assert (settings.partitions, settings.retention, settings.protected) == (4, 86_400, True)
    with pytest.raises(PicoError, match="partitions instead of segments"):
        topic.ensure(segments=2, protected=False)
    assert topic.settings().protected


@pytest.mark.parametrize("shape", [{"partitions": 2}, {"segments": 2}, {"segments": (1, 4)}])
def test_ensure_changes_nothing_if_nothing_differs(start_proxy, name, shape):
    proxy = start_proxy()
    for _ in range(2):
        Client(proxy.url).topic(name).ensure(**shape, content_type="text/plain", retention=1.5, compact=False, protected=True)
    assert [request.method for request in proxy.requests] == ["PUT", "PUT"]


def test_an_elastic_topic_splits_and_merges_although_responses_are_lost(start_proxy, topic):
    async def main():
        await topic.ensure_async(segments=(1, 2))
        await topic.ensure_async(segments=(1, 8))
        assert active_ids(await Client(start_proxy(first(1, LOSE_RESPONSE)).url).topic(topic.name).split_async(0)) == [1, 2]
        assert active_ids(await Client(start_proxy(first(1, LOSE_RESPONSE)).url).topic(topic.name).merge_async(1, 2)) == [3]

    asyncio.run(main())
    layout = topic.describe(active_only=True, hot_keys=True)
    assert (layout.kind, layout.max_segments, layout.hot_keys) == ("elastic", 8, ())
    assert [(segment.id, segment.parents, segment.lo, segment.hi) for segment in layout.segments] == [(3, (1, 2), 0, 2**32)]
    assert [(decision.action, decision.children) for decision in layout.decisions] == [("merge", (3,)), ("split", (1, 2))]
    with pytest.raises(PicoError, match="segments instead of partitions"):
        topic.ensure(partitions=2)


def test_update_settings_removes_a_limit_with_none(topic):
    topic.create(segments=(1, 4), retention=60)
    settings = topic.update_settings(retention=None, merge_after=timedelta(minutes=1))
    assert (settings.retention, settings.merge_after, settings.split_after) == (None, 60, 10)
    assert topic.settings() == settings


def test_the_list_has_each_kind_until_it_is_deleted(pico, name):
    pico.topic(f"{name}/elastic").create(segments=(2, 4))
    pico.topic(f"{name}/partitioned").create(partitions=3)
    pico.stream(f"{name}/stream").create()
    pico.stream(f"{name}-other").create()
    listed = [(each.name, each.kind, each.active_count) for each in pico.list_streams(prefix=f"/{name}", page_size=2)]
    assert listed == [(f"/{name}/{kind}", kind, count) for kind, count in [("elastic", 2), ("partitioned", 3), ("stream", 1)]]
    assert pico.topic(f"{name}/elastic").delete()
    assert len(list(pico.list_streams(starts_with=f"/{name}"))) == 3


def test_mistakes_are_rejected_with_a_remedy(topic):
    with pytest.raises(ValueError, match="both given"):
        topic.create(partitions=2, segments=2)
    with pytest.raises(TypeError, match=r"segments=\(1, 64\)"):
        topic.create(segments={"min": 1, "max": 4})
    with pytest.raises(TypeError, match="call update_settings for it"):
        topic.ensure(segments=2, split_after=5)
    topic.create(segments=2)
    with pytest.raises(TypeError, match="no setting 'retention_ms'"):
        topic.update_settings(retention_ms=5)
    with pytest.raises(PicoError, match="max_segments"):
        topic.update_settings(max_segments=100_000)


def test_a_compacted_topic_takes_a_tombstone_and_rejects_none(pico, name):
    topic = pico.topic(name)
    topic.create(partitions=1, compact=True)
    with pytest.raises(ValueError, match="append_tombstone"):
        topic.append(None, key="a")
    with pytest.raises(ValueError, match="append_tombstone"):
        topic.append_many([1, None], key="a")
    topic.append("null", key="a")
    topic.append_tombstone("b")
    asyncio.run(topic.append_tombstone_async("c"))
    assert [(record.key, record.body) for record in topic.read()] == [("a", b"null"), ("b", None), ("c", None)]


def test_another_stream_stores_none_as_null_and_is_checked_once(start_proxy, name):
    proxy = start_proxy()
    stream = Client(proxy.url).stream(name)
    stream.append(None, key="a", create=True)
    request_count = len(proxy.requests)
    for _ in range(3):
        stream.append(None, key="a")
    assert [request.method for request in proxy.requests[request_count:]] == ["GET", "POST", "POST", "POST"]
    assert [record.body for record in stream.read()] == [b"null"] * 4


def test_a_token_that_cannot_get_the_settings_stores_none_with_a_warning(pico, start_proxy, name, caplog):
    proxy = start_proxy(first(1, respond(403), lambda request: request.method == "GET"))
    Client(proxy.url).stream(name).append(None, key="a", create=True)
    assert "append_tombstone" in caplog.text
    assert [record.body for record in pico.stream(name).read()] == [b"null"]
