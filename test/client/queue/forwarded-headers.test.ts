/** A handler may pass its job's headers on to the jobs that it sends, also if its job was moved back from a dead-letter queue. */
import { expect, test } from "bun:test";
import { PicoClient } from "../../../src/client/index.ts";
import { toJobRow } from "../../../src/client/queue/outbox-jobs.ts";
import { toScheduleDocument } from "../../../src/client/queue/schedules.ts";
import { MemoryNode } from "../../support/memory-node.ts";

const TRACE = { name: "traceparent", value: "00-abc" };
const OF_MOVE = [
  { name: "pico-first-ref", value: "a-0-0-5" },
  { name: "pico-previous-ref", value: "a-0-0-5" },
  { name: "pico-message-id", value: "moved-7-0-9" },
  { name: "pico-deliver-at", value: "0" },
];

test("the children of a moved job are all delivered, each with a first reference of its own", async () => {
  await using node = await MemoryNode.start();
  const client = new PicoClient({ url: node.pico });
  const queue = client.queue("jobs");
  await client.queue("failed").create();
  await queue.create({ deadLetters: "/failed" });
  await queue.send("parent", { headers: [TRACE] });
  const [{ receipt }] = await queue.receive();
  await queue.settle({ reject: [{ receipt }] });
  await queue.redrive();

  const [parent] = await queue.receive();
  const refs = [await queue.send(1, { headers: parent.headers }), await queue.send(2, { headers: parent.headers })];
  const children = await queue.receive({ max: 10 });
  expect(children.map(({ firstRef }) => firstRef)).toEqual(refs);
  expect(children[0].headers.map(({ name }) => name)).toEqual([TRACE.name]);
});

test("schedules and outbox statements leave out the headers of a move too", () => {
  const headers = [TRACE, ...OF_MOVE];
  expect(toJobRow("/jobs", 1, { headers, id: "own" }, 0).headers).toEqual({ traceparent: TRACE.value, "pico-message-id": "own" });
  expect(toScheduleDocument(1, { everyMs: 1000, headers })).toMatchObject({ headers: [{ name: TRACE.name }] });
});

test("an id and a time that the sender has set as headers are kept", () => {
  const headers = [
    { name: "pico-message-id", value: "moved-house" },
    { name: "pico-deliver-at", value: "0" },
  ];
  expect(toJobRow("/jobs", 1, { headers }, 0).headers).toEqual({ "pico-message-id": "moved-house", "pico-deliver-at": "0" });
});
