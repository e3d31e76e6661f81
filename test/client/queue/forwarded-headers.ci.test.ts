/** A handler may pass its job's headers on to the jobs that it sends, also if its job was moved back from a dead-letter queue. */
import { describe, expect, test } from "bun:test";
import { PicoClient } from "../../../src/client/index.ts";
import { toJobRow } from "../../../src/client/queue/sending/outbox-jobs.ts";
import { toScheduleDocument } from "../../../src/client/queue/sending/schedules.ts";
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

test("an id that only resembles that of a moved job stays the sender's, also through a move", async () => {
  await using node = await MemoryNode.start();
  const client = new PicoClient({ url: node.pico });
  const queue = client.queue("jobs");
  await client.queue("failed").create();
  await queue.create({ deadLetters: "/failed" });
  const id = "moved-2027-01-09";
  await queue.send("first", { id });
  await queue.send("duplicate", { headers: [{ name: "pico-message-id", value: id }] });
  const jobs = await queue.receive({ max: 10 });
  expect(jobs.map((job) => job.id)).toEqual([id]);
  await queue.settle({ reject: [{ receipt: jobs[0].receipt }] });
  await queue.redrive();
  const [moved] = await queue.receive();
  expect([moved.id, moved.ref === jobs[0].ref]).toEqual([id, false]);
});

/** Returns two queues, and the job that the first has received. */
async function receiveParent(node, options) {
  const client = new PicoClient({ url: node.pico });
  const [jobs, other] = [client.queue("jobs"), client.queue("other")];
  await Promise.all([jobs.create(), other.create()]);
  await jobs.send("parent", { ...options, headers: [TRACE] });
  const [parent] = await jobs.receive();
  return { client, jobs, other, parent };
}

async function redeliver(queue, { receipt }) {
  await queue.settle({ release: [receipt] });
  const [message] = await queue.receive();
  return message;
}

async function valuesIn(queue) {
  return (await queue.receive({ max: 10 })).map((message) => message.json());
}

describe.each([{ id: "x" }, { unique: "u" }, { id: "x", unique: "u" }])("the headers of a job with %o", (options) => {
  test("drop none of its children", async () => {
    await using node = await MemoryNode.start();
    const { jobs, other, parent } = await receiveParent(node, options);
    // The first child has its parent's body, as that of a job that repeats itself does.
    for (const queue of [jobs, other]) {
      for (const value of ["parent", 1, 2]) await queue.send(value, { headers: parent.headers.map((header) => ({ ...header })) });
      expect(await valuesIn(queue)).toEqual(["parent", 1, 2]);
    }
  });

  test("drop no child that differs only in its key, its headers or its delay", async () => {
    await using node = await MemoryNode.start();
    const { other, parent } = await receiveParent(node, options);
    const { headers } = parent;
    const variants = [{}, { key: "k" }, { headers: [...headers, { name: "part", value: "2" }] }, { delayMs: 0 }, { deliverAt: 1 }];
    for (const variant of variants) await other.send("same", { headers, ...variant });
    expect(await valuesIn(other)).toHaveLength(variants.length);
  });

  test("drop the child that a later attempt sends again, but not one that only the later attempt sends", async () => {
    await using node = await MemoryNode.start();
    const { jobs, other, parent } = await receiveParent(node, options);
    await other.send("charge", { headers: parent.headers, delayMs: 0 });
    const { headers } = await redeliver(jobs, parent);
    for (const value of ["ship", "charge"]) await other.send(value, { headers, delayMs: 0 });
    expect(await valuesIn(other)).toEqual(["charge", "ship"]);
  });
});

test("a job with an id can go on to another queue and come back, and two of its copies can meet", async () => {
  await using node = await MemoryNode.start();
  const { client, jobs, other, parent } = await receiveParent(node, { id: "x" });
  const third = client.queue("third");
  await third.create();
  for (const queue of [other, third]) {
    await queue.send("parent", { headers: parent.headers });
    const [copy] = await queue.receive();
    await jobs.send("parent", { headers: copy.headers });
  }
  expect(await valuesIn(jobs)).toEqual(["parent", "parent"]);
});

test("the headers of a listed job and of a dead letter drop no job either", async () => {
  await using node = await MemoryNode.start();
  const { jobs, parent } = await receiveParent(node, { id: "x" });
  const [listed] = await Array.fromAsync(jobs.jobs());
  await jobs.settle({ reject: [{ receipt: parent.receipt }] });
  const [letter] = await Array.fromAsync(jobs.deadLetters());
  await jobs.send(1, { headers: listed.message.headers });
  await jobs.send(2, { headers: letter.headers });
  expect(await valuesIn(jobs)).toEqual([1, 2]);
});

test("an id that the program sets itself still drops duplicates, even if it is that of a received job", async () => {
  await using node = await MemoryNode.start();
  const { jobs, parent } = await receiveParent(node, { id: "x" });
  const { headers } = parent;
  await jobs.send(1, { headers, id: "x" });
  await jobs.send(2, { headers: [{ name: "pico-message-id", value: new TextEncoder().encode("x") }] });
  await jobs.send(3, { headers, id: "y" });
  await jobs.send(4, { headers, id: "y" });
  expect(await valuesIn(jobs)).toEqual([3]);
});

test("an option replaces the header that was passed on, so a chain of jobs gains no headers", async () => {
  await using node = await MemoryNode.start();
  const options = { delayMs: 0, id: "x", unique: "u", attemptsMax: 3, output: true };
  const { jobs, parent } = await receiveParent(node, options);
  await jobs.send(1, { ...options, id: "y", headers: parent.headers });
  await jobs.send(2, { headers: parent.headers, output: false });
  const [child, withoutOutput] = await jobs.receive({ max: 10 });
  expect(child.headers.map(({ name }) => name)).toEqual(parent.headers.map(({ name }) => name));
  expect([child.hasOutput, withoutOutput.hasOutput]).toEqual([true, false]);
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
