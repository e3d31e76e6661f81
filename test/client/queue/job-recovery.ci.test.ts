/** `PicoJob.redrive` and `PicoJob.rerun`. The server's tests have the rules of both. */
import { expect, test } from "bun:test";
import { z } from "zod";
import { defineQueue } from "../../../src/client/index.ts";
import { eventually } from "../../support/eventually.ts";
import { CallScene } from "./call-scene.ts";
import { DAY_MS, fail } from "./step-scene.ts";

const NAME = '<b>&"é';

const isRoute = (url: string, suffix: string) => new URL(url).pathname.endsWith(suffix);

async function withoutMembers(response: Response, names: string[]): Promise<Response> {
  return Response.json(Object.fromEntries(Object.entries(await response.json()).filter(([name]) => !names.includes(name))));
}

/** Of the requests whose path ends like this, the one after the first `after` reaches the server. `meanwhile` runs before the client hears that the response is lost. */
function loseResponse(scene: CallScene, suffix: string, meanwhile: () => Promise<unknown>, { after = 0 } = {}): void {
  let count = 0;
  scene.intercept = async (url, _body, send) => {
    const response = await send();
    if (!isRoute(url, suffix) || count++ !== after) return response;
    // Two deaths are told apart by their times.
    await scene.cluster.clock.advance(10);
    await meanwhile();
    throw new Error("the connection was reset");
  };
}

/** Returns a job that has died after the steps `fetch` and `NAME`. */
async function withDeadImport(): Promise<CallScene> {
  const scene = await CallScene.withParent({ attemptsMax: 1 });
  await scene.deliver((message) => runSteps(scene, message).then(fail));
  scene.ran.length = 0;
  return scene;
}

async function runSteps(scene: CallScene, message) {
  return [await message.step("fetch", scene.does("fetch", message.json())), await message.step(NAME, scene.does(NAME, message.json()))];
}

test("a redrive takes the dead child along, and names a call that the parent has gone on without", async () => {
  await using scene = await CallScene.withParent({ attemptsMax: 1 });
  const handler = async (message) => {
    await message.callEach(NAME, scene.children, [{ value: 1 }, { value: 2 }]);
    return message.call("bill", scene.children, 7);
  };
  for (let round = 1; round <= 2; round++) {
    await scene.deliver(handler);
    await scene.runChildren(fail);
  }
  expect(await scene.deliver(handler)).toBe("dead");
  const { ref } = await scene.job.describe();
  expect(await scene.job.redrive()).toEqual({ redriven: 2, skipped: [{ queue: "jobs", ref, call: NAME, dead: 2 }] });
  expect((await scene.waitingChildren()).map(({ message }) => message?.json())).toEqual([7]);
  expect(await scene.job.redrive()).toEqual({ redriven: 0, skipped: [] });
});

test("a redrive whose response is lost leaves a job that has died again, and counts it", async () => {
  await using scene = await withDeadImport();
  loseResponse(scene, "/family-redrive", () => scene.deliver(fail), { after: 1 });
  expect(await scene.job.redrive()).toEqual({ redriven: 1, skipped: [] });
  expect((await scene.job.describe()).state).toBe("dead");
});

test("a redrive leaves a job that has died again since its lookup", async () => {
  await using scene = await withDeadImport();
  scene.intercept = async (url, _body, send) => {
    if (!isRoute(url, "/family-redrive")) return send();
    await scene.job.retry();
    await scene.cluster.clock.advance(10);
    await scene.deliver(fail);
    return send();
  };
  expect(await scene.job.redrive()).toEqual({ redriven: 0, skipped: [] });
  expect((await scene.job.describe()).state).toBe("dead");
});

test("a redrive waits until the dead letter has a tag", async () => {
  await using scene = await withDeadImport();
  const bodies = [];
  scene.intercept = async (_url, body, send) => {
    const response = await send();
    return bodies.push(body) === 1 ? withoutMembers(response, ["deadAt", "retryTag"]) : response;
  };
  expect((await scene.job.redrive()).redriven).toBe(1);
  expect(JSON.stringify(bodies.at(-2))).toContain("dead-");
});

test("the old handle redrives a moved replacement only once", async () => {
  await using scene = await CallScene.withParent({
    attemptsMax: 1,
    deadLetters: "/failed",
  });
  await scene.client.queue("failed").create();
  await scene.deliver(fail);
  const replacement = scene.queue.job(await scene.job.rerun());
  await scene.deliver(fail);
  await replacement.retry();
  await scene.deliver(fail);
  expect((await replacement.describe()).movedTo).toBeString();
  loseResponse(scene, "/family-redrive", () => scene.deliver(fail), { after: 1 });
  await scene.job.redrive();
  expect((await scene.queue.describe()).ready).toBe(0);
});

test("a duplicate whose outcome is forgotten neither reruns nor redrives its dead original", async () => {
  await using scene = await CallScene.withParent({ attemptsMax: 1 }, { id: "order-1" });
  const ref = await scene.queue.send("order", { id: "order-1" });
  await scene.deliver(fail);
  scene.intercept = async (url, _body, send) => (url.endsWith(ref) ? withoutMembers(await send(), ["outcome", "endedAt"]) : send());
  const duplicate = scene.queue.job(ref);
  await expect(duplicate.rerun()).rejects.toMatchObject({ code: "conflict" });
  expect(await duplicate.redrive()).toEqual({ redriven: 0, skipped: [] });
  const response = await fetch(`${scene.node.url}/_sys/queues/jobs/messages/${ref}/redrive`, { method: "POST" });
  expect(await response.json()).toEqual({ redriven: 0, skipped: [] });

  const replacement = await scene.job.rerun();
  const { duplicateOf, replacedBy } = await duplicate.describe();
  expect([duplicateOf, replacedBy]).toEqual([replacement, undefined]);
});

test("after a rerun, the old handle signals the new job and gets its output", async () => {
  await using scene = await withDeadImport();
  const ref = await scene.job.rerun({ from: NAME, value: "edited" });
  expect(await scene.job.describe()).toMatchObject({ outcome: "cancelled", duplicateOf: ref, replacedBy: ref });
  expect(await scene.job.signal("approval", true)).toBe(true);
  expect(await scene.job.outputStream()).toBe(await scene.queue.job(ref).outputStream());
  await scene.deliver(async (message) => [...(await runSteps(scene, message)), await message.waitFor("approval", DAY_MS)]);
  expect(await scene.job.result()).toEqual(["order", "edited", true]);
  expect(await scene.job.result({ onProgress() {} })).toEqual(["order", "edited", true]);
  expect(scene.ran).toEqual([NAME]);
});

test("the old handle redrives, reruns and cancels the latest replacement", async () => {
  await using scene = await withDeadImport();
  const second = await scene.job.rerun();
  await expect(scene.job.rerun()).rejects.toMatchObject({ code: "conflict" });
  await scene.deliver(fail);
  expect((await scene.job.redrive()).redriven).toBe(1);
  await scene.deliver(fail);
  const third = await scene.job.rerun({ value: Uint8Array.of(0xff, 0) });
  expect(third).not.toBe(second);
  expect((await scene.queue.job(third).describe()).message?.body).toEqual(Uint8Array.of(0xff, 0));
  expect(await scene.job.cancel()).toBe(true);
  expect((await scene.queue.job(third).describe()).outcome).toBe("cancelled");
});

test("describe with latest follows every rerun, also after the last replacement has ended", async () => {
  await using scene = await withDeadImport();
  const first = await scene.job.describe();
  expect(await scene.job.describe({ latest: true })).toEqual(first);
  await scene.job.rerun();
  await scene.deliver(fail);
  const third = await scene.job.rerun();
  expect(await scene.job.describe({ latest: true })).toMatchObject({ ref: third, state: "ready" });
  expect(await scene.job.describe({ latest: false })).toMatchObject({ ref: first.ref, outcome: "cancelled" });
  await scene.deliver(() => {});
  expect(await scene.job.describe({ latest: true })).toMatchObject({ ref: third, outcome: "succeeded" });
  await expect(scene.job.describe({ latest: "yes" })).rejects.toThrow("pass true or false");
});

test("a rerun whose response is lost returns its job, even if that has died meanwhile", async () => {
  await using scene = await withDeadImport();
  loseResponse(scene, "/rerun", () => scene.deliver(fail));
  const ref = await scene.job.rerun({ from: NAME, value: null });
  expect((await Array.fromAsync(scene.queue.deadLetters())).map((letter) => [letter.ref, letter.json()])).toEqual([[ref, null]]);
  expect((await scene.queue.describe()).ready).toBe(0);
});

test("a new body without a step to start from is refused, with a list of the stored steps", async () => {
  await using scene = await withDeadImport();
  const message = expect.stringContaining(`stored steps, which would run again with the new body: "fetch", ${JSON.stringify(NAME)};`);
  await expect(scene.job.rerun({ value: "edited" })).rejects.toMatchObject({ code: "bad_request", message });
  await scene.job.rerun({ from: "fetch", value: "edited" });
  await scene.deliver((message) => runSteps(scene, message));
  expect(await scene.job.result()).toEqual(["edited", "edited"]);
});

test("a job that has died outside its steps gets a new body, and keeps them all", async () => {
  await using scene = await CallScene.withParent({ attemptsMax: 1 });
  const handler = async (job) => {
    await job.step("charge", scene.does("charge"));
    if (job.json() !== "corrected") throw new Error("bad address");
    await job.step("ship", scene.does("ship"));
  };
  await scene.deliver(handler);
  for (const from of [undefined, "ship"]) await expect(scene.job.rerun({ from, value: "corrected" })).rejects.toThrow("with keepSteps");
  await expect(scene.job.rerun({ from: "charge", keepSteps: true })).rejects.toThrow("only one of them");
  await scene.job.rerun({ keepSteps: true, value: "corrected" });
  await scene.deliver(handler);
  expect(scene.ran).toEqual(["charge", "ship"]);
});

test("the redrive of a queue takes children along, and reports those that stay dead", async () => {
  await using scene = await CallScene.withParent({ attemptsMax: 1 });
  const handler = async (message) => {
    await message.callEach(NAME, scene.children, [{ value: 1 }, { value: 2 }]);
    return message.call("bill", scene.children, 7);
  };
  for (let round = 1; round <= 2; round++) {
    await scene.deliver(handler);
    await scene.runChildren(fail);
  }
  expect(await scene.deliver(handler)).toBe("dead");
  const { ref } = await scene.job.describe();
  const reports = [];
  const onSkipped = (skipped) => reports.push(skipped);
  expect(await scene.queue.redrive({ children: true, onSkipped })).toBe(2);
  expect(await scene.children.redrive({ onSkipped })).toBe(0);
  expect(reports).toEqual([
    { count: 2, calls: [{ queue: "jobs", ref, call: NAME, dead: 2 }] },
    { count: 2, calls: [] },
  ]);
  await expect(scene.queue.redrive({ children: "yes" })).rejects.toThrow("pass true or false");
});

test("an invalid rerun leaves the job dead", async () => {
  await using scene = await withDeadImport();
  const typed = defineQueue(scene.client, "jobs", { body: z.string() }).job((await scene.job.describe()).ref);
  await expect(typed.rerun({ value: 7 })).rejects.toThrow("invalid body in queue jobs");
  await expect(scene.job.rerun({ step: NAME })).rejects.toThrow('rerun has no option "step"');
  await expect(scene.job.rerun({ from: null })).rejects.toThrow("pass the name of a step");
  for (const from of ["", "parse"]) await expect(scene.job.rerun({ from })).rejects.toMatchObject({ code: "bad_request" });
  expect((await scene.job.describe()).state).toBe("dead");
  expect((await scene.queue.job(await typed.rerun({ from: NAME, value: "valid" })).describe()).message?.json()).toBe("valid");
});

test.each(["redrive", "rerun"])("%s reports a missing queue", async (method) => {
  await using scene = await withDeadImport();
  await scene.queue.delete();
  await expect(scene.job[method]()).rejects.toMatchObject({ code: "not_found" });
});

test("a retry follows an old reference, and retries the replacement only once if its response is lost", async () => {
  await using scene = await withDeadImport();
  await scene.job.rerun();
  await scene.deliver(fail);
  let deathCount = 0;
  scene.intercept = async (url, _body, send) => {
    const response = await send();
    if (!url.includes("/retry") || deathCount++ > 0) return response;
    await scene.cluster.clock.advance(10);
    await scene.deliver(fail);
    throw new Error("the connection was reset");
  };
  expect((await scene.queue.describe()).dead).toBe(1);
  expect(await scene.job.retry()).toBe(true);
  expect(await scene.queue.describe()).toMatchObject({ ready: 0, dead: 1 });
});

/** Returns a parent whose child has died of this error. `killChild` runs the child again, once it is ready. */
async function withDeadChild(error: string, childSettings = {}) {
  const scene = await CallScene.withParent({ attemptsMax: 1 }, {}, childSettings);
  const deliverParent = () => scene.deliver((message) => message.call("bill", scene.children, 7));
  const killChild = async (error: string): Promise<void> => {
    const [{ receipt }] = await scene.children.receive();
    await scene.children.settle({ reject: [{ receipt, error }] });
  };
  await deliverParent();
  const [{ ref }] = await scene.waitingChildren();
  await killChild(error);
  await eventually(async () => (await scene.job.describe()).state === "ready");
  expect(await deliverParent()).toBe("dead");
  return Object.assign(scene, { deliverParent, killChild, child: scene.children.job(ref) });
}

test.each(["retry", "rerun"] as const)("a parent reports the new error of a child that has died again after a %s", async (method) => {
  await using scene = await withDeadChild("bad row x");
  await scene.child[method]();
  await scene.killChild("bad row y");
  await scene.job.retry();
  await eventually(async () => {
    if ((await scene.job.describe()).state === "ready") await scene.deliverParent();
    return (await scene.job.describe()).state === "dead";
  });
  expect((await scene.job.describe()).error).toContain("bad row y");
  expect(await scene.callNames()).toEqual(["bill", "bill (redriven 1)"]);
});

test.each([
  ["is cut inside a character", `a${"😀".repeat(600)}`, {}],
  ["has an unpaired surrogate", "a\ud800b", {}],
  ["is hidden", "bad row", { hideErrors: true }],
])("a parent stores nothing for a child's old death, whose error %s", async (_, error, childSettings) => {
  await using scene = await withDeadChild(error, childSettings);
  await scene.job.retry();
  expect(await scene.deliverParent()).toBe("dead");
  expect(await scene.callNames()).toEqual(["bill"]);
});

test("a rerun that would forget a refund needs force", async () => {
  await using scene = await CallScene.withParent({ attemptsMax: 1 });
  await scene.deliver(async (job) => {
    await job.step("charge", () => 1);
    await job.step("ship", fail).catch(() => job.step("refund", () => 1).then(fail));
  });
  await expect(scene.job.rerun({ from: "ship" })).rejects.toMatchObject({ code: "bad_request", message: expect.stringContaining("force") });
  const ref = await scene.job.rerun({ from: "ship", force: true });
  expect((await scene.queue.job(ref).steps()).map(({ name }) => name)).toEqual(["charge"]);
});

test("a child that has waited for its dead parent gives its result to the rerun that keeps its call", async () => {
  await using scene = await CallScene.withParent({ attemptsMax: 1 });
  const failLater = () => eventually(async () => (await scene.callNames()).includes("bill")).then(fail);
  const handlerWith = (mail) => (job) => Promise.all([job.call("bill", scene.children, 7), job.step("mail", mail)]);
  expect(await scene.deliver(handlerWith(failLater))).toBe("dead");
  expect(await scene.children.receive()).toEqual([]);
  const ref = await scene.job.rerun({ from: "mail" });
  await scene.deliver(handlerWith(() => "sent"));
  await scene.cluster.clock.advance(1000);
  const stop = new AbortController();
  const working = scene.children.work((job) => job.json() * 2, { signal: stop.signal });
  await eventually(async () => (await scene.queue.job(ref).describe()).state === "ready").finally(() => stop.abort());
  await working;
  await scene.deliver(handlerWith(fail));
  expect(await scene.job.result()).toEqual([14, "sent"]);
});
