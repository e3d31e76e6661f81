/** Which reports of a workflow are marked as repeats, and how readers skip them. */
import { expect, test } from "bun:test";
import { runProgram } from "../../../src/cli/program.ts";
import { defineQueue, PermanentError, unchecked } from "../../../src/client/index.ts";
import { letPromisesSettle } from "../../../src/client/queue/steps/scheduling/result-order.ts";
import { FakeProcess } from "../../cli/fake-process.ts";
import { eventually } from "../../support/eventually.ts";
import { CallScene } from "./call-scene.ts";
import { DAY_MS, fail, Scene } from "./step-scene.ts";

const AT_ONCE = { sleepAfterMs: 0 };
const withOutput = () => Scene.withJob({}, { output: true });
const outputUrl = async ({ node, job }: Scene) => `${node.url}/_sys/queues/jobs/messages/${(await job.describe()).ref}/output`;

/** Returns the stored reports. The repeats, of which only the numbers are stored, are in parentheses. */
async function reportsOf(scene: Scene): Promise<string> {
  const { events } = await (await fetch(`${await outputUrl(scene)}?from=0`)).json();
  const numbered = events.filter(({ type, step }) => type === "progress" && step === undefined);
  const reports = events.flatMap(({ type, value, from, to }) => {
    if (type === "repeated") return numbered.slice(from, to).map((event) => `(${event.value})`);
    return type === "progress" ? [value] : [];
  });
  return reports.join(" ");
}

function order(charge: unknown = "charged") {
  return async (job) => {
    await job.report(5);
    await job.step("charge", () => charge);
    await job.report(25);
    await job.waitFor("approval", DAY_MS);
    await job.report(60);
    await job.sleep("night", DAY_MS);
    await job.report(100);
  };
}

async function runOrder(scene: Scene, handler = order()): Promise<void> {
  expect(await scene.deliver(handler, AT_ONCE)).toBe("delayed");
  await scene.job.signal("approval");
  expect(await scene.deliver(handler, AT_ONCE)).toBe("delayed");
  await scene.job.retry();
  expect(await scene.deliver(handler, AT_ONCE)).toBe("succeeded");
  expect(scene.errors).toEqual([]);
}

test.each([
  ["come with the message", "charged"],
  ["are too large to come with the message", "x".repeat(100_000)],
])("each wake marks the reports before its last stored call, if the steps %s", async (_name, charge) => {
  await using scene = await withOutput();
  await runOrder(scene, order(charge));
  expect(await reportsOf(scene)).toBe("5 25 (5) (25) 60 (5) (25) (60) 100");
});

test("readers and the command get no repeat, whatever skipRepeats is", async () => {
  await using scene = await withOutput();
  await runOrder(scene);
  const { ref } = await scene.job.describe();
  const typed = defineQueue(scene.client, "jobs", { body: unchecked(), progress: unchecked() }).job(ref);
  for (const job of [scene.job, typed]) {
    const all = [];
    const fresh = [];
    await job.result({ onProgress: (...values) => all.push(...values), skipRepeats: false });
    await job.result({ onProgress: (value) => fresh.push(value) });
    expect(all).toEqual([5, 25, 60, 100]);
    expect(fresh).toEqual([5, 25, 60, 100]);
  }
  await expect(scene.job.result({ skipRepeats: "yes" as never })).rejects.toThrow("pass true or false");

  const printed = async (isErrorsTerminal: boolean) => {
    const self = new FakeProcess({ isErrorsTerminal });
    await runProgram(["queue", "result", "jobs", ref, "--endpoint", scene.node.url], self);
    return self.errorText.trim().split("\n").join(" ");
  };
  expect(await printed(true)).toBe("5 25 60 100");
  expect(await printed(false)).toBe("5 25 60 100");
});

test("a retry and a redrive mark the reports on the way to the failed step, and none within it", async () => {
  await using scene = await withOutput();
  const handler = (ship) => async (job) => {
    await job.report("start");
    await job.step("charge", () => job.report("charging"));
    await job.report("charged");
    await job.step("ship", () => job.report("shipping").then(ship));
  };
  const refuse = () => Promise.reject(new PermanentError("no address"));
  await scene.deliver(handler(fail));
  expect(await scene.deliver(handler(refuse))).toBe("dead");
  await scene.queue.redrive();
  expect(await scene.deliver(handler(() => {}))).toBe("succeeded");
  expect(await reportsOf(scene)).toBe("start charging charged shipping (start) (charged) shipping (start) (charged) shipping");
});

test("a report is not marked if the earlier delivery ended between its step and that report", async () => {
  await using scene = await withOutput();
  await scene.deliver((job) => job.step("charge", () => 1).then(fail));
  await scene.deliver((job) => job.step("charge", () => 1).then(() => job.report("charged")));
  expect(await reportsOf(scene)).toBe("charged");
});

test("the retry of a job without steps marks nothing, and does not ask for steps", async () => {
  await using scene = await withOutput();
  const urls = [];
  scene.intercept = (url, _body, send) => {
    urls.push(url);
    return send();
  };
  await scene.deliver((job) => job.report(1).then(fail));
  await scene.deliver((job) => job.report(1));
  expect(await reportsOf(scene)).toBe("1 1");
  expect(urls.filter((url) => url.includes("/steps"))).toEqual([]);
});

test("a branch's first report is not marked, although another branch still waits", async () => {
  await using scene = await withOutput();
  const handler = (job) =>
    Promise.all([
      ...["a", "b"].map((name) => job.step(name, () => name).then(job.report)),
      ...["c", "d"].map((name) => job.waitFor(name, DAY_MS).then(() => job.report(name))),
    ]);
  await scene.deliver(handler, AT_ONCE);
  await scene.job.signal("c");
  await scene.deliver(handler, AT_ONCE);
  expect(await reportsOf(scene)).toBe("a b (a) (b) c");
});

test("a count that concurrent calls report as they end reaches a reader once, and never goes back", async () => {
  await using scene = await CallScene.withParent();
  const handler = async (job) => {
    let endedCount = 0;
    await Promise.all(["a", "b", "c"].map((name) => job.call(name, scene.children, name).then(() => job.report(++endedCount))));
  };
  await scene.deliver(handler);
  for (const openCount of [2, 1, 0]) {
    const stop = new AbortController();
    await scene.children.work(() => stop.abort(), { signal: stop.signal });
    await eventually(async () => (await scene.job.describe()).children.open === openCount);
    await scene.deliver(handler);
  }
  const counts = [];
  await scene.job.result({ onProgress: (count) => counts.push(count) });
  expect(counts).toEqual([1, 2, 3]);
});

test("a replay does not wait for the write of a report, which is stored before the job sleeps again", async () => {
  await using scene = await withOutput();
  const outcomes = [];
  const handler = async (job) => {
    const write = Promise.withResolvers<void>();
    scene.intercept = (_url, body, send) => (/"(progress|repeated)":/.test(body) ? write.promise.then(send) : send());
    outcomes.push(await Promise.race([job.report(5).then(() => "goes on"), letPromisesSettle().then(() => "waits")]));
    write.resolve();
    await job.sleep("night", DAY_MS);
    await job.waitFor("approval", DAY_MS);
  };
  await scene.deliver(handler, AT_ONCE);
  await scene.job.retry();
  await scene.deliver(handler, AT_ONCE);
  expect(outcomes).toEqual(["waits", "goes on"]);
  expect(await reportsOf(scene)).toBe("5 (5)");
});

test("a reader gets no repeat of many reports that are made at once", async () => {
  await using scene = await withOutput();
  const parts = Array.from({ length: 100 }, (_, part) => `part ${part}`.padEnd(4000));
  const handler = async (job) => {
    await Promise.all(parts.map((part) => job.report(part)));
    for (const night of [1, 2, 3]) await job.sleep(`night ${night}`, DAY_MS);
  };
  while ((await scene.deliver(handler, AT_ONCE)) === "delayed") await scene.job.retry();
  let reportCount = 0;
  await scene.job.result({ onProgress: () => reportCount++ });
  expect(reportCount).toBe(parts.length);
});

test("a call within a stored step, which no replay makes, does not keep later reports marked", async () => {
  await using scene = await withOutput();
  const outer = (job) => job.step("outer", () => job.step("inner", () => 1));
  await scene.deliver((job) => outer(job).then(fail));
  await scene.deliver((job) => outer(job).then(() => job.report("new")));
  expect(await reportsOf(scene)).toBe("new");
});

test("the new output of a moved job has its first reports unmarked", async () => {
  await using scene = await withOutput();
  await scene.client.queue("failed").create();
  await scene.queue.updateSettings({ deadLetters: "/failed" });
  const { ref: firstRef } = await scene.job.describe();
  const charge = (job) => job.report("start").then(() => job.step("charge", scene.does("charge")));
  await scene.deliver((job) => charge(job).then(() => Promise.reject(new PermanentError("no address"))));
  await eventually(async () => (await scene.queue.redrive()) === 1);
  await scene.deliver((job) => {
    scene.job = scene.queue.job(job.ref);
    return charge(job);
  });
  expect((await scene.job.describe()).ref).not.toBe(firstRef);
  expect([scene.ran, await reportsOf(scene)]).toEqual([["charge"], "start"]);
});

test("a report is not marked if its step was stored, but never handed over", async () => {
  await using scene = await withOutput();
  const steps = (job) => ["a", "b", "c"].map((name) => job.step(name, () => name));
  await scene.deliver((job) => Promise.all(steps(job)).then(fail));
  await scene.deliver((job) => Promise.all(steps(job).map((step) => step.then(() => job.report("done")))));
  expect(await reportsOf(scene)).toBe("done done done");
});

test("a report before a stored step is marked only as often as an earlier delivery has stored it", async () => {
  await using scene = await withOutput();
  const handler = async (job) => {
    for (let attempt = 1; attempt < job.attempt; attempt++) await job.report("retrying");
    await job.report(5);
    await job.step("charge", () => 1);
    if (job.attempt < 4) await fail();
  };
  for (let attempt = 1; attempt <= 4; attempt++) await scene.deliver(handler);
  expect(await reportsOf(scene)).toBe("5 retrying (5) (retrying) retrying (5) (retrying) (retrying) retrying (5)");
});

test("a new report is not marked although a step or the handler has reported the same before the wake", async () => {
  await using scene = await withOutput();
  const handler = async (job) => {
    await job.report("the");
    await job.step("first", () => job.report("end"));
    await job.sleep("night", DAY_MS);
    await job.step("second", () => job.report("end"));
    await job.report("the");
    await job.report("end");
  };
  await scene.deliver(handler, AT_ONCE);
  await scene.job.retry();
  await scene.deliver(handler, AT_ONCE);
  expect(await reportsOf(scene)).toBe("the end (the) end the end");
});

test("the repeats are marked in an output that has a stream of its own, and several pages", async () => {
  await using scene = await withOutput();
  await scene.job.outputStream();
  const handler = async (job) => {
    await job.report(5);
    await job.step("write", async () => void (await Promise.all(Array.from({ length: 2500 }, () => job.report("word")))));
    await job.report(25);
    await job.sleep("night", DAY_MS);
    await job.report(60);
  };
  await scene.deliver(handler, AT_ONCE);
  await scene.job.retry();
  await scene.deliver(handler, AT_ONCE);
  const reports = [];
  await scene.job.result({ onProgress: (value) => reports.push(value) });
  expect(reports.filter((value) => value !== "word")).toEqual([5, 25, 60]);
});

test("a step is stored without waiting for an earlier report", async () => {
  await using scene = await withOutput();
  const stepIsStored = Promise.withResolvers<void>();
  scene.intercept = (_url, body, send) => (body.includes('"progress":') ? stepIsStored.promise.then(send) : send());
  await scene.deliver((job) => Promise.all([job.report(5), job.step("charge", () => 1).then(() => stepIsStored.resolve())]));
  expect(await reportsOf(scene)).toBe("5");
});

test("a report on a wake does not make the worker read the steps", async () => {
  await using scene = await withOutput();
  await scene.deliver(order("x".repeat(100_000)), AT_ONCE);
  await scene.job.signal("approval");
  const urls = [];
  scene.intercept = (url, _body, send) => {
    urls.push(url);
    return send();
  };
  await scene.deliver((job) => job.report(5).then(() => job.report("cancelled")));
  expect(urls.filter((url) => url.includes("/steps"))).toEqual([]);
  expect(await reportsOf(scene)).toBe("5 25 (5) cancelled");
});

test("skipRepeats is rejected with onAttempt, which would discard reports that never come again", async () => {
  await using scene = await withOutput();
  await scene.deliver(() => "done");
  await expect(scene.job.result({ onAttempt: () => {}, skipRepeats: true })).rejects.toThrow("pass only one of them");
});

test("the server rejects the index of a replayed report that is not in progress", async () => {
  await using scene = await withOutput();
  const [{ receipt }] = await scene.queue.receive();
  const response = await fetch(await outputUrl(scene), { method: "POST", body: JSON.stringify({ receipt, progress: [5], replayed: [1] }) });
  expect([response.status, (await response.json()).message]).toEqual([400, expect.stringContaining("an index into progress")]);
});

test("the server rejects a list of steps that does not match the reports", async () => {
  await using scene = await withOutput();
  const [{ receipt }] = await scene.queue.receive();
  const response = await fetch(await outputUrl(scene), { method: "POST", body: JSON.stringify({ receipt, progress: [5], steps: [] }) });
  expect([response.status, (await response.json()).message]).toEqual([400, expect.stringContaining("the length of steps")]);
});
