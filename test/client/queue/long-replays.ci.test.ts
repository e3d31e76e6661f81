/** What a workflow sends and stores of its reports, if it is replayed many times or its reports are large. */
import { expect, test } from "bun:test";
import { PermanentError } from "../../../src/client/index.ts";
import { eventually } from "../../support/eventually.ts";
import { DAY_MS, fail, Scene } from "./step-scene.ts";

const AT_ONCE = { sleepAfterMs: 0 };
const withOutput = () => Scene.withJob({}, { output: true });
const textsOf = (count: number, length: number) => Array.from({ length: count }, (_, round) => `round ${round} é`.padEnd(length));

function loop(texts: string[]) {
  return async (job) => {
    for (const [round, text] of texts.entries()) {
      await job.report(text);
      await job.sleep(`night ${round}`, DAY_MS);
    }
  };
}

async function runToEnd(scene: Scene, handler): Promise<void> {
  while ((await scene.deliver(handler, AT_ONCE)) === "delayed") await scene.job.retry();
}

async function outputUrl({ node, job }: Scene): Promise<string> {
  return `${node.url}/_sys/queues/jobs/messages/${(await job.describe({ latest: true })).ref}/output`;
}

async function eventsOf(scene: Scene, wantedType: string) {
  const url = await outputUrl(scene);
  const events = [];
  for (;;) {
    const page = await (await fetch(`${url}?from=${events.length}`)).json();
    if (page.events.length === 0) return events.filter(({ type }) => type === wantedType);
    events.push(...page.events);
  }
}

/** Both kinds of reader must end up with these reports. */
async function expectReadersToGet({ job }: Scene, reports: unknown[]): Promise<void> {
  const fresh = [];
  const collected = [];
  await job.result({ onProgress: (value) => fresh.push(value) });
  await job.result({ onAttempt: () => collected.splice(0), onProgress: (value) => collected.push(value) });
  expect(fresh).toEqual(reports);
  expect(collected).toEqual(reports);
}

/** Makes the workers send all their reports, as those of 0.11.0 do. */
async function withoutDigests(_url, _body, send): Promise<Response> {
  const response = await send();
  const text = (await response.text()).replace(/(?<="running"),"reported":\[[^\]]*\]/, "");
  return new Response(text, { status: response.status, headers: { "content-type": "application/json" } });
}

test.each([
  [40, 10],
  [15, 20_000],
  [3, 1_500_000],
])("a loop of %d rounds sends and stores each report of %d characters once", async (count, length) => {
  await using scene = await withOutput();
  const texts = textsOf(count, length);
  let sentCount = 0;
  scene.intercept = (_url, body, send) => {
    sentCount += body.split('"round ').length - 1;
    return send();
  };
  await runToEnd(scene, loop(texts));
  expect(sentCount).toBe(count);
  expect(await eventsOf(scene, "progress")).toHaveLength(count);
  await expectReadersToGet(scene, texts);
});

test("a wake stores one range for its repeats, even if some are equal", async () => {
  await using scene = await withOutput();
  await runToEnd(scene, (job) => Promise.all(["a", "a", "b", "a"].map((text) => job.report(text))).then(() => job.sleep("night", DAY_MS)));
  expect(await eventsOf(scene, "repeated")).toEqual([{ type: "repeated", from: 0, to: 4 }]);
});

test("readers get no repeat of large reports from a worker that sends them all, nor after it is replaced", async () => {
  await using scene = await withOutput();
  const texts = textsOf(8, 200_000);
  scene.intercept = withoutDigests;
  for (let round = 0; round < 7; round++) {
    await scene.deliver(loop(texts), AT_ONCE);
    await scene.job.retry();
  }
  scene.intercept = (_url, _body, send) => send();
  await runToEnd(scene, loop(texts));
  expect((await eventsOf(scene, "progress")).filter(({ repeat }) => repeat)).toHaveLength(21);
  await expectReadersToGet(scene, texts);
});

test("a report that a crash has kept from being stored is stored by the replay, in its place", async () => {
  await using scene = await withOutput();
  const handler = loop(["first", "second", "third"]);
  await scene.deliver(handler, AT_ONCE);
  await scene.job.retry();
  scene.intercept = (_url, body, send) => (body.includes('"second"') ? Promise.resolve(Response.json({ status: "running" })) : send());
  await scene.deliver(handler, AT_ONCE);
  await scene.job.retry();
  scene.intercept = (_url, _body, send) => send();
  await runToEnd(scene, handler);
  await expectReadersToGet(scene, ["first", "second", "third"]);
});

test("the reports of failed attempts are not taken for later ones that are equal", async () => {
  await using scene = await withOutput();
  const handler = (check) => async (job) => {
    await job.step("plan", () => 1);
    await job.report("working");
    await check();
    await Promise.all(["a", "b"].map((name) => job.waitFor(name, DAY_MS).then(() => job.report(name === "a" ? "working" : "done"))));
  };
  const succeed = () => {};
  await scene.deliver(handler(fail));
  await scene.deliver(handler(succeed), AT_ONCE);
  for (const name of ["a", "b"]) await scene.job.signal(name);
  await scene.deliver(handler(succeed), AT_ONCE);
  expect((await eventsOf(scene, "progress")).map(({ value }) => value)).toEqual(["working", "working", "working", "done"]);
  const collected = [];
  await scene.job.result({ onAttempt: () => collected.splice(0), onProgress: (value) => collected.push(value) });
  expect(collected).toEqual(["working", "working", "done"]);
});

test("the new output of a rerun gets the reports above its kept steps, and gets them once", async () => {
  await using scene = await withOutput();
  const texts = textsOf(3, 10);
  await runToEnd(scene, (job) => loop(texts)(job).then(() => Promise.reject(new PermanentError("no address"))));
  scene.job = scene.queue.job(await scene.job.rerun({ from: "night 1" }));
  await runToEnd(scene, loop(texts));
  expect(await eventsOf(scene, "progress")).toHaveLength(3);
  await expectReadersToGet(scene, texts);
});

test("the repeats are written while the next step runs", async () => {
  await using scene = await withOutput();
  await scene.deliver(loop(["title"]), AT_ONCE);
  await scene.job.retry();
  const write = () => eventually(async () => (await eventsOf(scene, "repeated")).length === 1);
  expect(await scene.deliver((job) => loop(["title"])(job).then(() => job.step("write", write)))).toBe("succeeded");
});

test.each([
  [{ after: 2, from: 0, to: 1 }, "after in repeated"],
  [{ after: 0, from: 1, to: 1 }, "to in repeated"],
])("the server rejects the repeats %j", async (range, message) => {
  await using scene = await withOutput();
  const [{ receipt }] = await scene.queue.receive();
  const body = JSON.stringify({ receipt, progress: [5], repeated: [range] });
  const response = await fetch(await outputUrl(scene), { method: "POST", body });
  expect([response.status, (await response.json()).message]).toEqual([400, expect.stringContaining(message)]);
});
