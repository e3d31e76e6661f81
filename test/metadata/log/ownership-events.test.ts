import { expect, test } from "bun:test";
import type { RegistrationName } from "../../../src/domain/identity/registration.ts";
import { onOwnershipEvent } from "../../../src/metadata/log/ownership-events.ts";
import { PLAIN } from "../state-fixture.ts";
import { A, B, TopicFixture } from "../topic-fixture.ts";

/** The events of the last row on one node, except `stream_changed`. */
function eventsOn(registration: RegistrationName | null, { state }: TopicFixture): string[] {
  const events: string[] = [];
  const onApplied = (listener) => {
    listener();
    return () => {};
  };
  onOwnershipEvent({ view: state, registration, onApplied }, (event) => {
    if (event.type === "layout_changed") events.push(`layout of ${event.name}`);
    else if (event.type === "nodes_changed") events.push(event.hasEnded ? "node ended" : "nodes changed");
    else if (event.type !== "stream_changed") events.push(event.type);
  });
  return events;
}

test("a stream that moves is lost by one node and gained by the other", () => {
  const f = new TopicFixture([]);
  const { streamId } = f.create(A, f.nextId, "/s");
  const events = () => [eventsOn(A, f), eventsOn(B, f)];
  expect(eventsOn(B, f)).toEqual(["stream_created", "layout of /s"]);
  f.run(B, { type: "start_transfer", streamId, toNodeId: B.nodeId, deadlineMs: f.atMs + 1000 });
  expect(events()).toEqual([["stream_leaving"], []]);
  f.run(A, { type: "hand_over_stream", streamId, to: B, remainingMs: 0, walNumber: 0 });
  expect(events()).toEqual([["stream_lost"], ["stream_gained"]]);
  f.run(B, { type: "release_stream", streamId, deadlineMs: null, walNumber: 0 });
  expect(events()).toEqual([["stream_released"], ["stream_lost", "stream_released"]]);
  expect(eventsOn(null, f)).toEqual(["stream_released"]);
  f.run(A, { type: "acquire_stream", streamId });
  expect(events()).toEqual([["stream_gained"], []]);
  f.run(B, { type: "delete_stream", streamId });
  expect(events()).toEqual([[], []]);
});

test("a stream that is retained for its fork is lost once, when it is deleted", () => {
  const f = new TopicFixture([]);
  const { streamId } = f.create(A, f.nextId, "/s");
  f.fork(A, streamId + 1, streamId);
  f.run(A, { type: "delete_stream", streamId });
  expect(eventsOn(A, f)).toEqual(["layout of /s", "stream_lost"]);
  f.run(A, { type: "delete_stream", streamId: streamId + 1 });
  expect(eventsOn(A, f)).toEqual([`layout of fork-${streamId + 1}`, "stream_lost"]);
});

test("an acquire that is rejected as expired reports the deletion", () => {
  const f = new TopicFixture([]);
  const { streamId } = f.create(A, f.nextId, "/s", { ...PLAIN, expiresAtMs: f.atMs + 1 });
  f.run(A, { type: "end", victim: A, lastNumber: 0, successor: null });
  expect(eventsOn(B, f)).toEqual(["node ended"]);
  f.atMs += 1;
  expect(f.run(B, { type: "acquire_stream", streamId })).toMatchObject({ code: "expired" });
  expect(eventsOn(B, f)).toEqual(["layout of /s"]);
});

test("a topic's layout changes with a split, with the trim that empties a sealed segment, and with its deletion", () => {
  const f = new TopicFixture();
  expect(eventsOn(B, f)).toEqual(["layout of /t", "stream_created"]);
  f.split(0, 5);
  expect(eventsOn(B, f)).toEqual(["stream_created", "stream_created", "layout of /t"]);
  f.trim(0, 4);
  expect(eventsOn(B, f)).toEqual(["stream_trimmed"]);
  f.trim(0, 5);
  expect(eventsOn(B, f)).toEqual(["stream_trimmed", "layout of /t"]);
  f.run(A, { type: "mark_topic", topicId: f.topic.topicId, mark: "delete" });
  expect(eventsOn(B, f)).toEqual(["layout of /t"]);
});
