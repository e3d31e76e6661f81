/** What the stream of finished jobs gets for each ending. */
import { expect, test } from "bun:test";
import { MIB } from "../../../../src/lib/units.ts";
import { settled } from "../../../support/manual-clock.ts";
import { job, Stage, TARGET } from "./stage.ts";

test("a record has the job's key, own headers, body, result and last error, with all digits", async () => {
  using stage = await Stage.start();
  expect(stage.entryOf(TARGET)?.settings).toMatchObject({ contentType: "application/json", retention: { ms: 7 * 86_400_000 } });
  const headers = { trace: "t", "pico-output": "true", "pico-message-id": "order-1", "pico-deliver-at": 0, "pico-parent": "p-0-1-2" };
  const [ref] = await stage.send(job('{"order":\n12345678901234567890}', headers, "shop"));
  const [first] = await stage.receive();
  await stage.settle({ retry: [{ receipt: first.receipt, delayMs: 0, error: "busy" }] });
  await stage.advance(500);
  const [{ receipt }] = await stage.receive();
  await settled(stage.jobs.report(ref, { receipt, seq: null, isStart: false, progress: [], result: "1.10" }));
  await stage.settle({ ack: [receipt] });
  const [record] = await stage.records();
  expect([Buffer.from(record.key).toString(), record.headers.map(({ name }) => name)]).toEqual(["shop", ["trace", "pico-origins"]]);
  const times = `"sentAtMs":${first.record.timestampMs},"startedAtMs":${first.firstReceivedAtMs},"endedAtMs":${first.firstReceivedAtMs + 500}`;
  expect(Buffer.from(record.body).toString()).toBe(
    `{"queue":"jobs","ref":"${ref}","outcome":"succeeded","attempts":2,${times},"error":"busy","id":"order-1","parent":"p-0-1-2",` +
      '"output":true,"body":{"order":\n12345678901234567890},"result":1.10}',
  );
});

test("a body that is not portable JSON is quoted, encoded or left out", async () => {
  using stage = await Stage.start();
  const texts = ['"a","outcome":"dead"', '"\\ud83d"', "[".repeat(100) + "]".repeat(100), ""];
  await stage.run(...texts, "-1.5", job(new Uint8Array([255])), "x".repeat(MIB + 1));
  const members = [...texts.map((bodyText) => ({ bodyText })), { body: -1.5 }, { bodyBase64: "/w==" }, { bodyOmitted: true }];
  await stage.ackAll();
  expect(await stage.documents()).toMatchObject(members.map((member) => ({ outcome: "succeeded", ...member })));
});

test("a large body of control characters is encoded, because escapes would take too much room", async () => {
  using stage = await Stage.start();
  const body = Buffer.alloc(300_000);
  await stage.run(job(body));
  expect(await stage.documents()).toMatchObject([{ bodyBase64: body.toString("base64") }]);
});

test("a record leaves out what would make it too large for a search", async () => {
  using stage = await Stage.start();
  const half = JSON.stringify("é".repeat(300_000));
  const [ref] = await stage.send(job(half, { "pico-output": "true" }));
  const [{ receipt }] = await stage.receive();
  await settled(stage.jobs.report(ref, { receipt, seq: null, isStart: false, progress: [], result: half }));
  await stage.settle({ ack: [receipt] });
  await stage.run(job(Buffer.alloc(800_000, 255)));
  const lastMembers = (await stage.documents()).map((document) => Object.keys(document).slice(-2));
  expect(lastMembers).toEqual([
    ["body", "resultOmitted"],
    ["endedAtMs", "bodyOmitted"],
  ]);
});

test("dead jobs name the steps that have failed", async () => {
  using stage = await Stage.start();
  await stage.send("a", "b");
  const reject = (await stage.receive()).map(({ receipt }, at) => ({ receipt, error: "bad", failedStep: `step ${at}` }));
  await stage.settle({ reject });
  await stage.letAppend();
  expect(await stage.documents()).toMatchObject([{ failedStep: "step 0" }, { failedStep: "step 1" }]);
});

test("a job of a dead-letter queue has the id that it was first sent with", async () => {
  using stage = await Stage.start();
  await stage.run(job("a", { "pico-dead-message-id": "order-1", "pico-dead-queue-id": "999" }));
  expect(await stage.documents()).toMatchObject([{ id: "order-1" }]);
});

test("a job that was only sent with the headers of a dead letter does not have that letter's id", async () => {
  using stage = await Stage.start();
  await stage.run(job("a", { "pico-dead-message-id": "order-1" }));
  expect(await stage.documents()).toEqual([expect.not.objectContaining({ id: "order-1" })]);
});

test("large jobs that end in reverse order are appended in that order", async () => {
  using stage = await Stage.start();
  const receipts: string[] = [];
  for (const letter of "abcdef") {
    await stage.send(letter.repeat(600_000));
    receipts.unshift((await stage.receive())[0].receipt);
  }
  await stage.settle({ ack: receipts });
  expect((await stage.documents()).map(({ bodyText }) => bodyText[0]).join("")).toBe("fedcba");
});

test("a duplicate names its original, and a cancelled job has its body", async () => {
  using stage = await Stage.start();
  const [ref] = await stage.send(job("a", { "pico-message-id": "1" }), job("b", { "pico-message-id": "1" }));
  await settled(stage.jobs.change(ref, "cancel"));
  expect(await stage.documents()).toMatchObject([
    { bodyText: "b", outcome: "duplicate", duplicateOf: ref, attempts: 0 },
    { bodyText: "a", outcome: "cancelled", ref },
  ]);
});

test("a redriven job has two records, and a cancelled or purged dead letter only one", async () => {
  using stage = await Stage.start();
  const [a, b] = await stage.send("a", "b", "c");
  await stage.rejectAll();
  await settled(stage.jobs.change(a, "retry"));
  await settled(stage.jobs.change(b, "cancel"));
  await settled(stage.node.queues.purge("jobs", "dead"));
  await stage.ackAll();
  expect(await stage.endings()).toEqual(["a dead", "b dead", "c dead", "a succeeded"]);
  expect(await stage.documents()).toMatchObject([{ ref: a, error: "bad" }, {}, {}, { ref: a }]);
});

test("a purge records scattered delayed jobs, but not the finished ones between them", async () => {
  using stage = await Stage.start();
  const delay = { "pico-deliver-at": Math.floor(stage.node.metadata.databaseNowMs()) + 3_600_000 };
  const numbers = Array.from({ length: 100 }, (_, at) => at);
  await stage.run(...numbers.map((at) => job(`n${at}`, at % 3 === 0 ? {} : delay)));
  await stage.purge();
  expect((await stage.endings()).sort()).toEqual(numbers.map((at) => `n${at} ${at % 3 === 0 ? "succeeded" : "purged"}`).sort());
});

test("jobs that are lost unread share a record, and one that was read keeps its reference", async () => {
  using stage = await Stage.start();
  const [ref] = await stage.send("read");
  await stage.describe();
  await stage.send("a", "b", "c");
  await settled(stage.node.cluster.trim(stage.entryOf("/jobs").streamId, 4));
  await stage.describe();
  expect(await stage.documents()).toMatchObject([
    { outcome: "lost", ref },
    { outcome: "lost", count: 3 },
  ]);
});

test.each([false, true])("a delete with keepSource=%p appends the last endings, adds none, and leaves the stream", async (keepsSource) => {
  using stage = await Stage.start();
  await stage.run("done");
  // A reader of its output makes the delete pause after it has removed the source.
  const [ref] = await stage.send(job("waiting", { "pico-output": "true" }));
  await settled(stage.jobs.openOutput(ref));
  const deleting = stage.node.queues.delete("jobs", keepsSource);
  await stage.advance(3000);
  await settled(deleting);
  expect(await stage.endings()).toEqual(["done succeeded"]);
});
