import { describe, expect, test } from "bun:test";
import { HASH_SPACE } from "../../../src/domain/key-hash.ts";
import { decodeRow, encodeRowValue } from "../../../src/metadata/state/state-format.ts";
import { MetadataState } from "../../../src/metadata/tables/state.ts";
import { nodeName, PLAIN, resultOf } from "../state-fixture.ts";
import { A, B, SCALING, TopicFixture } from "../topic-fixture.ts";

const HALF = HASH_SPACE / 2;

describe("create", () => {
  test("gives the segments equal ranges and their owners, or the proposer if an owner is not live", () => {
    const fixture = new TopicFixture([B, nodeName(9)]);
    const segments = fixture.state.topics.activeOf(fixture.topic).map(({ segment, owner }) => [segment.lo, segment.hi, owner]);
    expect(segments).toEqual([
      [0, HALF, B],
      [HALF, HASH_SPACE, A],
    ]);
  });

  test("a name belongs to a stream or a topic, never to both", () => {
    const fixture = new TopicFixture();
    const stream = { type: "create_stream", streamId: fixture.nextId++, name: "/t", settings: PLAIN, isClosed: false, fork: null } as const;
    expect(resultOf(fixture.run(A, stream))).toBe("name_taken");
    fixture.create(A, fixture.nextId++, "/s");
    const topic = {
      type: "create_topic",
      name: "/s",
      contentType: "a",
      retention: null,
      scaling: null,
      segments: fixture.place(),
    } as const;
    expect(resultOf(fixture.run(A, topic))).toBe("name_taken");
  });

  test.each(["", "/", "s", "segment"])("segments are not listed under the prefix %j", (prefix) => {
    expect(new TopicFixture().state.listStreams(prefix, null, 10)).toEqual([]);
  });

  test("the commands for plain streams cannot delete or fork a segment, or change its retention", () => {
    const fixture = new TopicFixture();
    const { streamId } = fixture.segment(0);
    expect(resultOf(fixture.run(A, { type: "delete_stream", streamId }))).toBe("topic_state");
    expect(resultOf(fixture.run(A, { type: "set_retention", streamId, change: { ms: 1 } }))).toBe("topic_state");
    expect(resultOf(fixture.fork(A, fixture.nextId++, streamId))).toBe("fork_source");
  });
});

describe("growth", () => {
  const grow = (fixture: TopicFixture, topicId: number, fromCount: number, proposer = A) =>
    resultOf(fixture.run(proposer, { type: "grow_topic", topicId, fromCount, added: fixture.place([B]) }));

  test("turns a plain stream into partition 0, at its owner's request only", () => {
    const fixture = new TopicFixture([]);
    const { streamId } = fixture.create(A, fixture.nextId++, "/t");
    expect([grow(fixture, streamId, 1, B), grow(fixture, streamId, 1)]).toEqual(["not_owner", "applied"]);
    expect([fixture.state.streamByName("/t"), fixture.segment(0).streamId, fixture.activeIds()]).toEqual([null, streamId, [0, 1]]);
  });

  test("is rejected for a stream with a TTL, an elastic topic and an outdated count", () => {
    const fixture = new TopicFixture([A, A], null);
    const { streamId } = fixture.create(A, fixture.nextId++, "/ttl", { ...PLAIN, ttlSeconds: 5n });
    expect([grow(fixture, streamId, 1), grow(fixture, fixture.topic.topicId, 1)]).toEqual(["topic_state", "layout"]);
    const elastic = new TopicFixture();
    expect(grow(elastic, elastic.topic.topicId, 1)).toBe("topic_state");
  });
});

describe("reshape", () => {
  test("seals the parents and puts the children in their place", () => {
    const fixture = new TopicFixture([A, A, A]);
    expect([fixture.reshape([[1, 7]], [1431655765, HALF, 2863311530]), fixture.merge(0, 3)]).toEqual(["applied", "applied"]);
    expect([fixture.activeIds(), fixture.topic.version]).toEqual([[5, 4, 2], 3]);
    expect(fixture.segment(1).segment.seal).toMatchObject({ finalOffset: 7, children: [3, 4] });
    expect(fixture.segment(5).segment).toMatchObject({ lo: 0, hi: HALF, parents: [0, 3] });
  });

  test.each([
    ["a gap", [1, HALF, HASH_SPACE]],
    ["a short range", [0, HALF, HASH_SPACE - 1]],
    ["an empty child", [0, 0, HASH_SPACE]],
    ["one child", [0, HASH_SPACE]],
  ])("a split with %s is rejected", (_, bounds) => {
    expect(new TopicFixture().reshape([[0, 0]], bounds)).toBe("layout");
  });

  test("needs active neighbours that the proposer owns", () => {
    const fixture = new TopicFixture([A, B, A]);
    expect([fixture.merge(0, 2), fixture.merge(0, 1)]).toEqual(["layout", "not_owner"]);
    const other = new TopicFixture();
    expect([other.split(0), other.split(0)]).toEqual(["applied", "layout"]);
  });

  test("keeps within the minimum and the maximum", () => {
    const fixture = new TopicFixture([A, A], { ...SCALING, minSegments: 2, maxSegments: 2 });
    expect([fixture.split(0), fixture.merge(0, 1)]).toEqual(["segment_limit", "segment_limit"]);
  });

  test("waits for a transfer and for a GC hold, and stops once the topic is marked", () => {
    const fixture = new TopicFixture();
    fixture.run(A, { type: "start_transfer", streamId: fixture.segment(0).streamId, toNodeId: 2, deadlineMs: fixture.atMs + 10 });
    expect(fixture.split(0)).toBe("transfer_pending");
    fixture.atMs += 10;
    fixture.run(A, { type: "hold_removal", untilMs: fixture.atMs + 10 });
    expect(fixture.split(0)).toBe("gc_held");
    fixture.atMs += 10;
    expect([fixture.split(0), fixture.mark("close"), fixture.split(1)]).toEqual(["applied", "applied", "topic_state"]);
  });

  test("a segment has one request at a time, until it is skipped or its deadline passes", () => {
    const fixture = new TopicFixture([A, A]);
    const [left, right] = [fixture.segment(0).streamId, fixture.segment(1).streamId];
    const request = (...streamIds: number[]) =>
      resultOf(fixture.run(B, { type: "request_reshape", streamIds, reason: "r", isManual: false, deadlineMs: fixture.atMs + 10 }));
    expect([request(left, right), request(right)]).toEqual(["applied", "reshape_pending"]);
    fixture.run(A, { type: "skip_reshape", action: "merge", streamIds: [left, right], reason: "because" });
    expect(fixture.topic.decisions).toMatchObject([{ action: "merge", segments: [0, 1], children: [], reason: "because" }]);
    expect(request(right)).toBe("applied");
    fixture.atMs += 10;
    expect(request(left, right)).toBe("applied");
  });
});

describe("removal", () => {
  test("a sealed segment goes only after its records and its parents", () => {
    const fixture = new TopicFixture();
    fixture.split(0, 5);
    fixture.split(1);
    expect([fixture.remove(2), fixture.remove(0), fixture.remove(1)]).toEqual(["topic_state", "topic_state", "topic_state"]);
    fixture.trim(0, 5);
    expect([fixture.remove(0), fixture.remove(1), fixture.topic.removedRecords]).toEqual(["applied", "applied", 5]);
  });

  test("a deleted topic keeps its name until each owner has removed its segments", () => {
    const fixture = new TopicFixture([A, B]);
    expect([fixture.mark("delete"), fixture.remove(1), fixture.remove(0)]).toEqual(["applied", "not_owner", "applied"]);
    expect([fixture.topic.status, fixture.state.topics.list("/", null, 5)]).toEqual(["deleting", []]);
    expect([fixture.remove(1, B), fixture.state.topics.size, fixture.state.streamCount]).toEqual(["applied", 0, 0]);
  });

  test("a topic is closed once each owner has confirmed its segments", () => {
    const fixture = new TopicFixture([A, B]);
    fixture.mark("close");
    const statuses = [A, B].map((owner, id) => {
      fixture.run(owner, { type: "close_segment", streamId: fixture.segment(id).streamId });
      return fixture.topic.status;
    });
    expect(statuses).toEqual(["closing", "closed"]);
  });
});

test("a snapshot restores a topic with its history, retention and pending requests", () => {
  const fixture = new TopicFixture();
  fixture.split(0, 5);
  fixture.run(B, { type: "configure_topic", topicId: fixture.topic.topicId, retention: { ms: 9 }, scaling: { maxSegments: 3 } });
  fixture.run(B, { type: "request_reshape", streamIds: [fixture.segment(1).streamId], reason: "r", isManual: true, deadlineMs: 1 });
  const loaded = new MetadataState();
  for (const key of fixture.state.rowKeys()) {
    const value = encodeRowValue(fixture.state.row(key) ?? expect.unreachable());
    loaded.load(key, value, decodeRow(key, value));
  }
  loaded.loaded(fixture.state.appliedIndex, fixture.state.appliedRowId);
  expect([loaded.hash(), loaded.topics.byName("/t")]).toEqual([fixture.state.hash(), fixture.topic]);
  expect([0, 1, 2].map((id) => loaded.topics.segment(fixture.topic.topicId, id))).toEqual([0, 1, 2].map((id) => fixture.segment(id)));
  expect([...loaded.topics.requested()].map(({ settings }) => settings.retention)).toEqual([{ ms: 9, bytes: null }]);
});
