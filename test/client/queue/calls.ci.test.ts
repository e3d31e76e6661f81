import { describe, expect, test } from "bun:test";
import { JobError, PicoClient } from "../../../src/client/index.ts";
import { STEP_RECORDS_MAX } from "../../../src/wire/jobs.ts";
import { eventually } from "../../support/eventually.ts";
import { CallScene, jobsOf, refusal } from "./call-scene.ts";
import { DAY_MS, fail } from "./step-scene.ts";

const headersOf = ({ headers }) => Object.fromEntries(headers.map(({ name, value }) => [name, new TextDecoder().decode(value)]));
/** Each needs a request of its own. */
const LARGE_JOBS = jobsOf(...["a", "b", "c"].map((letter) => letter.repeat(600_000)));

describe("results", () => {
  test("the parent sleeps through signals and retries, and gets the same ends in every delivery", async () => {
    await using scene = await CallScene.withParent();
    const seen = [];
    const handler = async (message) => {
      const ends = await message.callEach("resize", scene.children, jobsOf("good", "bad", "unwanted"));
      seen.push(ends.map(({ value, reason }) => value ?? [reason instanceof JobError, reason.reason, reason.outcome]));
      await message.sleep("rest", DAY_MS);
    };
    await scene.job.signal("resize", "early");
    expect(await scene.deliver(handler)).toBe("delayed");
    await scene.job.retry();
    expect(await scene.deliver(handler)).toBe("delayed");
    const status = await scene.job.describe();
    expect(status).toMatchObject({ call: "resize", children: { succeeded: 0, dead: 0, removed: 0, open: 3 } });
    const children = await scene.waitingChildren();
    expect(children.map(({ parent }) => parent)).toEqual([status.ref, status.ref, status.ref]);
    expect(headersOf(children[1].message)["pico-message-id"]).toBe(`${status.ref} b0f2136c6ccc resize 0`);

    await scene.children.job(children[2].ref).cancel();
    await scene.runChildren((child) => (child.json() === "bad" ? fail() : "small"));
    await scene.deliver(handler);
    expect(await scene.records()).toEqual(["signal resize", "sleep rest"]);
    expect((await scene.job.steps({ calls: true })).map(({ type }) => type).join(" ")).toBe("signal call call ended ended ended sleep");

    await scene.children.redrive();
    await scene.job.retry();
    expect(await scene.deliver(handler)).toBe("succeeded");
    const expected = ["small", [true, "dead", undefined], [true, "removed", "cancelled"]];
    expect(seen).toEqual([expected, expected]);
    expect(scene.errors).toEqual([]);
  });

  test("an uncaught JobError kills the job at once, and redriving the child and then the parent goes on", async () => {
    await using scene = await CallScene.withParent({ attemptsMax: 2 });
    const name = "語".repeat(240);
    const handler = (message) => message.call(name, scene.children, 7);
    await scene.deliver(handler);
    for (let round = 1; round <= 2; round++) {
      await scene.runChildren(fail);
      expect(await scene.deliver(handler)).toBe("dead");
      expect(await scene.job.describe()).toMatchObject({ failedStep: name, error: expect.stringMatching(/^JobError: child .*: no luck/) });
      await scene.children.job((await Array.fromAsync(scene.children.deadLetters()))[0].ref).retry();
      await scene.job.retry();
      expect(await scene.deliver(handler)).toBe("delayed");
    }
    expect(await scene.callNames()).toEqual([name, `${name} (redriven 1)`, `${name} (redriven 2)`]);
    expect((await scene.waitingChildren())[0].parent).toBe((await scene.job.describe()).ref);
    await scene.runChildren();
    await scene.deliver(handler);
    expect(await scene.job.result()).toBe(7);
  });

  test("a dead child wins its race although the worker first looks for a redrive", async () => {
    await using scene = await CallScene.withParent();
    const handler = (message) =>
      Promise.race([message.waitFor("stop", DAY_MS), message.call("bill", scene.children, 1).catch(() => "dead")]);
    await scene.deliver(handler);
    await scene.runChildren(fail);
    await scene.job.signal("stop", "stopped");
    await scene.deliver(handler);
    expect(await scene.job.result()).toBe("dead");
  });

  test("a timeout stays the winner after the child has succeeded", async () => {
    await using scene = await CallScene.withParent();
    const handler = async (message) => {
      scene.ran.push(await Promise.race([message.call("bill", scene.children, 1), message.sleep("limit", DAY_MS).then(() => "late")]));
      await message.waitFor("end", DAY_MS);
    };
    await scene.deliver(handler);
    await scene.job.retry();
    await scene.deliver(handler);
    await scene.runChildren();
    await scene.job.signal("end");
    expect(await scene.deliver(handler)).toBe("succeeded");
    expect(scene.ran).toEqual(["late", "late"]);
  });

  test("a call can be awaited later, and takes its value at once", async () => {
    await using scene = await CallScene.withParent();
    const handler = async (message) => {
      const order = { number: 1 };
      const first = message.call("first", scene.children, order);
      order.number = 2;
      return [await message.call("second", scene.children, order), await first];
    };
    await scene.deliver(handler);
    await scene.runChildren();
    await scene.deliver(handler);
    expect(await scene.job.result()).toEqual([{ number: 2 }, { number: 1 }]);
  });

  test("more children than a job has records share requests, and leave room for steps", async () => {
    await using scene = await CallScene.withParent();
    let sendCount = 0;
    scene.interceptSends((_, send) => {
      sendCount += 1;
      return send();
    });
    const handler = async (message) => {
      const ends = await message.callEach("each", scene.children, jobsOf(...Array(1001).keys()));
      return message.step("count", () => ends.length);
    };
    await scene.deliver(handler);
    expect(sendCount).toBe(2);
    await scene.children.purge();
    await scene.deliver(handler);
    expect(await scene.job.result()).toBe(1001);
  });

  test.each([
    [2, "delayed", 2],
    [1, "dead", 0],
  ])("with room for %d more records, a job that calls a list is %s and has sent %d children", async (room, state, sentCount) => {
    await using scene = await CallScene.withParent();
    // Storing so many records would take seconds, so the worker gets copies of one.
    await scene.job.signal("filler");
    const withCopies = (_, value) => (value?.[0]?.name === "filler" ? Array(STEP_RECORDS_MAX - room).fill(value[0]) : value);
    const withoutSteps = (name, value) => (name === "steps" ? undefined : value);
    scene.intercept = async (url, _, send) => {
      const response = await send();
      // A server sends no steps along with a message if there are this many.
      if (url.endsWith("/receive")) return Response.json(JSON.parse(await response.text(), withoutSteps));
      return url.endsWith("/steps") ? Response.json(JSON.parse(await response.text(), withCopies)) : response;
    };
    expect(await scene.deliver((message) => message.callEach("each", scene.children, jobsOf(1, 2)))).toBe(state);
    expect(await scene.waitingChildren()).toHaveLength(sentCount);
    expect(await Array.fromAsync(scene.children.jobs({ state: "done" }))).toEqual([]);
  });

  test("a child gets the trace, and does not pass its parent on", async () => {
    await using scene = await CallScene.withParent({}, { id: "order-7", headers: [{ name: "tenant", value: "acme" }] });
    const tracing = { inject: (headers) => Object.assign(headers, { traceparent: "span" }) };
    const traced = new PicoClient({ url: scene.node.url, tracing }).queue("children");
    await scene.deliver((message) => message.call("bill", traced, 1, { headers: message.headers }));
    const [child] = await scene.waitingChildren();
    expect(headersOf(child.message)).toMatchObject({ tenant: "acme", traceparent: "span", "pico-parent": child.parent });
    const sent = await traced.job(await traced.send(2, { headers: child.message.headers })).describe();
    expect(headersOf(sent.message)).not.toHaveProperty("pico-parent");
  });
});

describe("interrupted sends", () => {
  test("a child that is always refused uses up the attempts, and a redrive goes on from it", async () => {
    await using scene = await CallScene.withParent({ attemptsMax: 2 });
    scene.interceptSends((body, send) => (body.includes('"bad"') ? refusal(400, "schema_violation") : send()));
    const handler = (message) => message.callEach("each", scene.children, jobsOf("first", "bad", "last"));
    await scene.deliver(handler);
    expect(await scene.deliver(handler)).toBe("dead");
    expect(await scene.job.describe()).toMatchObject({ failedStep: "each", children: { open: 2 } });

    scene.interceptSends((_, send) => send());
    await scene.job.retry();
    await scene.deliver(handler);
    expect(await scene.callNames()).toEqual(["each (partial 0)", "each (partial 2)", "each"]);
    await scene.runChildren((child) => scene.does(child.json())());
    await scene.deliver(handler);
    expect((await scene.job.result()).map(({ value }) => value)).toEqual(["first", "bad", "last"]);
    expect(scene.ran.toSorted()).toEqual(["bad", "first", "last"]);
  });

  test("a handler that returns sends no more, and the sent children are cancelled", async () => {
    await using scene = await CallScene.withParent();
    const sending = Promise.withResolvers();
    scene.interceptSends((_, send) => {
      sending.resolve();
      return send();
    });
    const handler = (message) => Promise.race([message.callEach("each", scene.children, LARGE_JOBS), sending.promise]);
    expect(await scene.deliver(handler)).toBe("succeeded");
    await scene.childrenCancelled();
    expect(await Array.fromAsync(scene.children.jobs({ state: "done" }))).toMatchObject([{ outcome: "cancelled" }]);
  });

  test("after a timeout, a stopping worker stores the sent children, and the next delivery sends only the others", async () => {
    await using scene = await CallScene.withParent({}, {}, { deduplicationMs: 0 });
    scene.interceptSends(async (_, send) => {
      scene.longTimers.get(DAY_MS)();
      await eventually(() => scene.errors.length > 0);
      return send();
    });
    const handler = (message) => message.callEach("each", scene.children, LARGE_JOBS);
    await scene.deliver(handler, { timeoutMs: DAY_MS });
    expect(await scene.callNames()).toEqual(["each (partial 0)", "each (partial 1)"]);
    expect((await scene.job.describe()).failedStep).toBe("each");
    expect(await scene.deliver(handler)).toBe("delayed");
    expect((await scene.children.describe()).ready).toBe(3);
  });

  test("a parent that is cancelled takes its children with it", async () => {
    await using scene = await CallScene.withParent();
    scene.interceptSends((_, send) => scene.job.cancel().then(send));
    expect(await scene.deliver((message) => message.callEach("each", scene.children, jobsOf(1, 2)))).toBe("cancelled");
    await scene.childrenCancelled();
    expect(await Array.fromAsync(scene.children.jobs({ state: "done" }))).toHaveLength(2);
  });

  test("a child with a stand-in reference is sent again, and runs once", async () => {
    await using scene = await CallScene.withParent();
    const queue = scene.children;
    const link = queue.linkForChildren();
    const standIns = ["x-0-0-1", "x-0-0-0"];
    queue.linkForChildren = () => ({ ...link, send: (record) => link.send(record).then((ref) => standIns.pop() ?? ref) });
    const handler = (message) => message.call("bill", queue, 1);
    await scene.deliver(handler);
    await scene.runChildren(scene.does("child"));
    await scene.deliver(handler);
    expect([await scene.job.result(), scene.ran]).toEqual(["child", ["child"]]);
  });
});

test("the children may come from a client whose URLs overlap with the worker's", async () => {
  await using scene = await CallScene.withParent();
  const { url } = scene.node;
  const listed = new PicoClient({ url: [url.replace("127.0.0.1", "localhost"), url] }).queue("children");
  expect(await scene.deliver((message) => message.callEach("each", listed, jobsOf(1)))).toBe("delayed");
});

describe("refused calls", () => {
  test("a mistake makes a dead letter, and sends no child", async () => {
    await using scene = await CallScene.withParent({}, { id: "order-7" });
    const { children } = scene;
    const elsewhere = new PicoClient({ url: `${scene.node.url}/other` }).queue("children");
    for (const [queue, jobs, problem] of [
      ["children", jobsOf(1), "in place of a queue"],
      [elsewhere, jobsOf(1), "get both queues from one client, even if both URLs lead to the same server"],
      [children, new Set(), "in place of its children"],
      [children, [{ value: 1 }, { file: 2 }], "its child 1: it has no value"],
      [children, [{ value: 1 }, { value: 2, delayMs: -1 }], "its child 1: invalid delayMs"],
      [children, [{ value: 1, output: false }], "a child always has output"],
      [scene.queue, [{ value: 1, id: "order-7" }], "its parent's id"],
    ]) {
      expect(await scene.deliver((message) => message.callEach("each", queue, jobs).catch(() => {}))).toBe("dead");
      expect(scene.errors.pop()).toContain(problem);
      await scene.job.retry();
    }
    expect(await scene.waitingChildren()).toEqual([]);
  });
});
