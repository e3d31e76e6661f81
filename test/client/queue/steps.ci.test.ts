/** A handler's steps, sleeps and waits, against a node in memory. Each worker runs one delivery. */
import { describe, expect, test } from "bun:test";
import { SnoozeError } from "../../../src/client/index.ts";
import { eventually } from "../../support/eventually.ts";
import { DAY_MS, fail, Scene } from "./step-scene.ts";

describe("a step", () => {
  test("runs once, and gives parsed JSON even in the run that has made it", async () => {
    await using scene = await Scene.withJob();
    const values = [];
    const handler = async (message) => {
      values.push([
        await message.step("date", scene.does("date", new Date(0))),
        await message.step("nothing", () => void scene.ran.push("nothing")),
      ]);
      if (values.length === 1) await fail();
    };
    expect([await scene.deliver(handler), await scene.deliver(handler)]).toEqual(["ready", "succeeded"]);
    expect(values).toStrictEqual(Array(2).fill(["1970-01-01T00:00:00.000Z", undefined]));
    expect(scene.ran).toEqual(["date", "nothing"]);
    expect(await scene.records()).toEqual(["step date", "step nothing"]);
  });

  test("is found by its name, so new code can add, remove and reorder steps", async () => {
    await using scene = await Scene.withJob();
    const run = async (message, names) => {
      for (const name of names) expect(await message.step(name, scene.does(name))).toBe(name);
    };
    await scene.deliver((message) => run(message, ["a", "b", "c"]).then(fail));
    expect(await scene.deliver((message) => run(message, ["c", "new", "a"]))).toBe("succeeded");
    expect(scene.ran).toEqual(["a", "b", "c", "new"]);
  });

  test("that is stored restarts the count of attempts, so a job that fails once after each step does not die", async () => {
    await using scene = await Scene.withJob({ attemptsMax: 2 });
    const attempts = [];
    const handler = async (message) => {
      attempts.push(message.attempt);
      for (let step = 0; step < 4; step++) {
        await message.step(`s${step}`, () => step);
        if (step + 1 === attempts.length) await fail();
      }
    };
    for (let delivery = 0; delivery < 4; delivery++) expect(await scene.deliver(handler)).toBe("ready");
    expect([await scene.deliver(handler), attempts]).toEqual(["succeeded", [1, 2, 2, 2, 2]]);
  });

  test("that has won a race wins it in every delivery", async () => {
    await using scene = await Scene.withJob();
    const winners = [];
    const handler = async (message) => {
      const fast = message.step("fast", () => "fast");
      winners.push(await Promise.race([message.step("slow", () => fast.then(() => "slow")), fast]));
      await fail();
    };
    const replay = async (message) => {
      winners.push(await Promise.race([message.step("slow", fail), message.step("fast", fail)]));
    };
    expect([await scene.deliver(handler), await scene.deliver(replay), winners]).toEqual(["ready", "succeeded", ["fast", "fast"]]);
  });

  test("is stored once if its response is lost", async () => {
    await using scene = await Scene.withJob();
    let losses = 2;
    scene.intercept = async (_url, body, send) => {
      const response = await send();
      if (body.includes('"step":') && losses-- > 0) throw new TypeError("the connection was reset");
      return response;
    };
    await scene.deliver(async (message) => {
      expect(await message.step("a", scene.does("a"))).toBe("a");
      await message.sleep("rest", DAY_MS);
    });
    expect([scene.ran, await scene.records()]).toEqual([["a"], ["step a", "sleep rest"]]);
  });

  test("that still runs when another fails is stored before the attempt ends", async () => {
    await using scene = await Scene.withJob({ attemptsMax: 1 });
    const slow = () => eventually(async () => (await scene.records()).length > 0).then(() => Bun.sleep(30));
    const chain = (message) => message.step("slow", slow).then(() => message.step("later", scene.does("later")));
    expect(await scene.deliver((message) => Promise.all([chain(message), message.step("bad", fail)]))).toBe("dead");
    expect([scene.ran, await scene.records()]).toEqual([[], ["failed bad", "step slow", "reopened bad"]]);
  });

  test("comes back whole from more than one page", async () => {
    await using scene = await Scene.withJob();
    const large = (index) => String(index).repeat(1_000_000);
    const run = async (message) => {
      for (let index = 0; index < 7; index++)
        expect((await message.step(`s${index}`, scene.does(index, large(index)))) === large(index)).toBe(true);
    };
    await scene.deliver((message) => run(message).then(fail));
    expect([(await scene.records()).length, await scene.deliver(run), scene.ran.length]).toEqual([7, "succeeded", 7]);
  });

  test("stores the undefined elements of an array as null", async () => {
    await using scene = await Scene.withJob();
    const values = [];
    const handler = async (message) => values.push(await message.step("notify", () => Promise.all([Bun.sleep(0), [undefined]])));
    expect([await scene.deliver(handler), values, scene.errors]).toStrictEqual(["succeeded", [[null, [null]]], []]);
  });

  test("stores a driver's result without its functions, and with each bigint as a string", async () => {
    await using scene = await Scene.withJob();
    // The members of pg's class.
    class Result {
      rowCount = 1;
      oid = null;
      rows = [{ id: 7 }];
      _parsers = [Number];
      _types = { _types: { getTypeParser: () => Number }, text: {} };
    }
    const values = [];
    const handler = async (message) => {
      values.push(await message.step("insert", () => new Result()));
      values.push(await message.step("update", () => [{ numUpdatedRows: 2n ** 64n, next: () => {} }]));
    };
    expect([await scene.deliver(handler), scene.errors]).toEqual(["succeeded", []]);
    expect(values[0]).toMatchObject({ rows: [{ id: 7 }], rowCount: 1 });
    expect(values[1]).toStrictEqual([{ numUpdatedRows: "18446744073709551616" }]);
  });

  test("warns once of the getters that a class loses, also inherited and nested ones", async () => {
    await using scene = await Scene.withJob();
    class Answer {
      parts = ["hello"];
      get text() {
        return this.parts.join("");
      }
    }
    class LongAnswer extends Answer {}
    const values = [];
    const handler = async (message) => {
      for (const name of ["a", "b"]) values.push(await message.step(name, () => ({ answer: new LongAnswer(), url: new URL("a:b") })));
    };
    expect([await scene.deliver(handler), values[1]]).toEqual(["succeeded", { answer: { parts: ["hello"] }, url: "a:b" }]);
    expect(scene.errors).toEqual([expect.stringContaining('the value of the step "a" is stored without "text",')]);
  });

  test.each([
    ["a repeated name", (message) => message.step("a", () => 1).then(() => message.step("a", () => 2)), 'the step "a" is used twice'],
    ["a repeated wait", (message) => message.waitFor("a", 0).then(() => message.waitFor("a", 0)), 'a name of its own, such as "a:2"'],
    ["a response", (message) => message.step("a", () => new Response("{}")), "read it first, as with await response.json()"],
    ["a Map", (message) => message.step("a", () => new Map()), 'the step "a" has run, but its value cannot be stored: cannot serialize'],
    ["NaN", (message) => message.step("a", () => ({ total: Number.NaN })), 'in member "total"'],
    ["a Map in a row", (message) => message.step("a", () => ({ rows: [{ tags: new Map() }] })), 'Map in member "tags"'],
    ["a function as its value", (message) => message.step("a", () => fail), "cannot serialize a function"],
    ["a large value", (message) => message.step("a", () => "x".repeat(1 << 20)), "it has 1048578 bytes as JSON, and the limit is 1 MiB"],
    ["an empty name", (message) => message.step("", () => 1), "pass 1 to 255 characters"],
    ["a promise in place of a function", (message) => message.step("a", Promise.resolve(1)), "in place of a function"],
    ["a duration in words", (message) => message.sleep("a", "1h"), "pass a number of milliseconds"],
    ["a wait without a timeout", (message) => message.waitFor("a"), "pass a number of milliseconds"],
    ["an unknown option", (message) => message.step("a", fail, { retries: 3 }), 'no option "retries"; use attemptsMax, backoffMs, signal'],
    ["a number in place of options", (message) => message.step("a", fail, 3), "pass an object"],
    ["no attempts", (message) => message.step("a", fail, { attemptsMax: 0 }), "has 0 as attemptsMax"],
    ["a backoff in words", (message) => message.step("a", fail, { backoffMs: "1s" }), "as backoffMs; pass a number of milliseconds"],
    ["a controller as its signal", (message) => message.step("a", fail, { signal: new AbortController() }), "pass an AbortSignal"],
    [
      "a sleep inside it",
      (message) => message.step("a", () => message.sleep("b", 1)),
      '"b" would put the job to sleep inside the step "a"',
    ],
    ["a call inside it", (message) => message.step("a", () => message.callEach("b", null, [])), "sleep, wait and call between steps"],
  ])("with %s kills the job, and no catch runs", async (_what, use, text) => {
    await using scene = await Scene.withJob();
    let caught = null;
    const handler = async (message) => {
      caught = await use(message).catch((error) => error);
      await message.step("next", scene.does("next")).catch(() => {});
    };
    expect([await scene.deliver(handler), caught, scene.ran]).toEqual(["dead", null, []]);
    expect((await scene.job.describe()).error).toContain(text);
  });
});

describe("no step starts", () => {
  test("after a cancel during the previous one", async () => {
    await using scene = await Scene.withJob();
    const handler = async (message) => {
      await message.step("a", () => scene.job.cancel()).catch(() => {});
      await message.step("b", scene.does("b"));
    };
    expect([await scene.deliver(handler), scene.ran]).toEqual(["cancelled", []]);
  });

  test("after a cancel during slow code between two steps", async () => {
    await using scene = await Scene.withJob();
    const handler = async (message) => {
      await message.step("a", scene.does("a"));
      await scene.job.cancel();
      scene.pausedMs += 200;
      await message.step("b", scene.does("b"));
    };
    expect([await scene.deliver(handler), scene.ran]).toEqual(["cancelled", ["a"]]);
  });

  test("after a pause of the worker beyond its lease, but the late value is stored", async () => {
    await using scene = await Scene.withJob();
    const handler = async (message) => {
      await message.step("a", () => (scene.pausedMs += 60_000)).catch(() => {});
      await message.step("b", scene.does("b"));
    };
    expect([await scene.deliver(handler), scene.ran, await scene.records()]).toEqual(["ready", [], ["step a"]]);
  });

  test("and no value is stored whose function has seen its signal abort", async () => {
    await using scene = await Scene.withJob();
    const half = async (message) => {
      scene.pausedMs += 60_000;
      // This makes the worker notice that its lease has run out.
      await message.step("inner", scene.does("inner")).catch(() => {});
      return message.signal.aborted ? "half" : "whole";
    };
    expect([await scene.deliver((message) => message.step("a", () => half(message))), await scene.records()]).toEqual(["ready", []]);
  });

  test("in a message from receive", async () => {
    await using scene = await Scene.withJob();
    const [message] = await scene.queue.receive();
    expect(() => message.step("a", () => 1)).toThrow("use work instead of receive");
  });
});

describe("a wait", () => {
  test("sleeps without using an attempt, reaches no catch, and aborts the message's signal", async () => {
    await using scene = await Scene.withJob({ attemptsMax: 1 });
    const seen = [];
    const handler = async (message) => {
      message.signal.addEventListener("abort", () => seen.push(message.signal.reason instanceof SnoozeError));
      await message.sleep("rest", DAY_MS).catch(() => seen.push("caught"));
      await message.step("next", scene.does("next"));
    };
    expect([await scene.deliver(handler), seen, scene.ran, scene.errors]).toEqual(["delayed", [true], [], []]);
    const [{ atMs }] = await scene.job.steps();
    expect(await scene.job.describe()).toMatchObject({
      attempts: 0,
      isSnoozed: true,
      wait: { type: "sleep", name: "rest", untilMs: atMs + DAY_MS },
    });
    await scene.job.retry();
    const plain = (message) => message.sleep("rest", DAY_MS);
    expect(await scene.deliver(plain)).toBe("succeeded");
  });

  test("returns undefined at its timeout, by the server's clock, and a later signal is refused", async () => {
    await using scene = await Scene.withJob();
    const values = [];
    const handler = async (message) => {
      values.push(await message.waitFor("approval", 5000));
      await message.sleep("rest", DAY_MS);
    };
    await scene.deliver(handler);
    await scene.cluster.clock.advance(5000);
    await scene.deliver(handler);
    expect([values, await scene.job.signal("approval", true)]).toEqual([[undefined], false]);
  });

  test.each(["before the job runs", "just before the snooze", "while the job sleeps"])("gets a signal that comes %s", async (when) => {
    await using scene = await Scene.withJob();
    const signal = async () => expect(await scene.job.signal("approval", { by: 7 })).toBe(true);
    const values = [];
    const handler = async (message) => values.push(await message.waitFor("approval", Number.POSITIVE_INFINITY));
    if (when === "before the job runs") await signal();
    else {
      scene.intercept = async (_url, body, send) => {
        if (when === "just before the snooze" && body.includes('"snooze"')) await signal();
        return send();
      };
      await scene.deliver(handler);
      if (when === "while the job sleeps") await signal();
    }
    expect((await scene.job.describe()).state).toBe("ready");
    expect([await scene.deliver(handler), values, await scene.job.signal("approval")]).toEqual(["succeeded", [{ by: 7 }], false]);
  });

  test("next to others lets each begin, and the job sleeps until the first is over", async () => {
    await using scene = await Scene.withJob();
    const handler = async (message) => {
      const calls = [message.waitFor("late", DAY_MS), message.sleep("soon", 5000), message.step("a", scene.does("a"))];
      for (const call of calls) await call;
    };
    await scene.deliver(handler);
    expect((await scene.records()).sort()).toEqual(["sleep soon", "step a", "wait late"]);
    expect(await scene.job.describe()).toMatchObject({ dueAtMs: scene.cluster.clock.nowMs() + 5000, wait: { name: "late" } });
  });

  test("in one branch does not hold up the steps and waits of another", async () => {
    await using scene = await Scene.withJob();
    const item = async (message, name, prepare) => {
      await message.step(`prepare ${name}`, prepare);
      await message.waitFor(`ok ${name}`, DAY_MS);
      await message.step(`ship ${name}`, scene.does(name));
    };
    const handler = (message) => Promise.all([item(message, "a", () => 1), item(message, "b", () => Bun.sleep(50))]);
    await scene.deliver(handler);
    await scene.job.signal("ok b");
    expect([await scene.deliver(handler), scene.ran]).toEqual(["delayed", ["b"]]);
    await scene.job.signal("ok a");
    expect([await scene.deliver(handler), scene.ran]).toEqual(["succeeded", ["b", "a"]]);
  });

  test("lets a reminder in another branch run, even if that first awaits something else", async () => {
    await using scene = await Scene.withJob();
    const remind = async (message) => {
      await message.sleep("soon", 5000);
      await new Promise((resolve) => setImmediate(() => setImmediate(resolve)));
      await message.step("remind", scene.does("remind"));
    };
    const handler = (message) => Promise.all([remind(message), message.waitFor("approval", DAY_MS)]);
    await scene.deliver(handler);
    await scene.cluster.clock.advance(5000);
    expect([await scene.deliver(handler), scene.ran]).toEqual(["delayed", ["remind"]]);
  });

  test("that loses a race is left behind, and loses it in later deliveries too", async () => {
    await using scene = await Scene.withJob();
    const winners = [];
    const handler = async (message) => {
      winners.push(await Promise.race([message.waitFor("approve", DAY_MS), message.waitFor("reject", DAY_MS)]));
      await message.step("act", scene.does("act"));
      if (winners.length === 1) await fail();
    };
    await scene.deliver(handler);
    await scene.job.signal("reject", "no");
    expect([await scene.deliver(handler), scene.errors]).toEqual(["ready", ["no luck"]]);
    await scene.job.signal("approve", "yes");
    expect([await scene.deliver(handler), winners, scene.ran]).toEqual(["succeeded", ["no", "no"], ["act"]]);
  });

  test("can time out a step that hangs, which then holds the job for one lease at most", async () => {
    await using scene = await Scene.withJob({ leaseMs: 1000 });
    const handler = async (message) => {
      const hang = () => new Promise(() => {});
      // The worker's clock advances only when the test moves it, and the sleep counts only from the response that stores it.
      const ticking = setInterval(() => (scene.pausedMs += 5), 20);
      await Promise.race([message.sleep("timeout", 50), message.step("call", hang)]).finally(() => clearInterval(ticking));
      await fail();
    };
    expect([await scene.deliver(handler), await scene.records(), scene.errors]).toEqual([
      "ready",
      ["sleep timeout", "elapsed timeout"],
      ["no luck"],
    ]);
  });

  test("that the handler has left behind does not keep the job from succeeding", async () => {
    await using scene = await Scene.withJob();
    const handler = (message) => Promise.race([message.sleep("timeout", DAY_MS), message.step("work", () => 1)]);
    expect(await scene.deliver(handler)).toBe("succeeded");
  });

  test.each([0, 30])("does not hide a step that fails next to it after %d ms", async (delayMs) => {
    await using scene = await Scene.withJob();
    const handler = (message) => Promise.all([message.waitFor("approval", DAY_MS), message.step("a", () => Bun.sleep(delayMs).then(fail))]);
    expect([await scene.deliver(handler), scene.errors]).toEqual(["ready", ["no luck"]]);
  });

  test("that an earlier release has begun inside a step may finish there", async () => {
    await using scene = await Scene.withJob();
    const [{ ref, receipt }] = await scene.queue.receive();
    const body = JSON.stringify({ receipt, from: 0, step: { type: "wait", name: "tool", ms: DAY_MS, seen: 0, outer: "turn" } });
    await fetch(`${scene.node.url}/_sys/queues/jobs/messages/${ref}/steps`, { method: "POST", body });
    await scene.queue.settle({ release: [receipt] });
    const values = [];
    const handler = async (message) => values.push(await message.step("turn", () => message.waitFor("tool", DAY_MS).catch(() => "half")));
    expect([await scene.deliver(handler), await scene.records()]).toEqual(["delayed", ["wait tool"]]);
    await scene.job.signal("tool", "whole");
    expect([await scene.deliver(handler), values]).toEqual(["succeeded", ["whole"]]);
  });
});

test("the jobs of one worker share their requests for steps", async () => {
  await using scene = await Scene.withJob();
  await Promise.all(Array.from({ length: 19 }, () => scene.queue.send("order")));
  let requestCount = 0;
  scene.intercept = (url, _body, send) => {
    if (url.endsWith("/steps")) requestCount += 1;
    return send();
  };
  const values = [];
  const stop = new AbortController();
  const handler = async (message) => {
    values.push([message.seq, await message.step("a", () => message.seq)]);
    stop.abort();
  };
  await scene.queue.work(handler, { concurrency: 20, signal: stop.signal });
  expect([values, requestCount]).toEqual([Array.from({ length: 20 }, (_, seq) => [seq, seq]), 2]);
});

test("a job that only has the header of a moved one has steps of its own", async () => {
  await using scene = await Scene.withJob();
  const { ref } = await scene.job.describe();
  await scene.deliver((message) => message.step("a", () => "first").then(() => message.sleep("rest", DAY_MS)));
  const records = [{ body: "1", headers: [{ name: "pico-first-ref", value: ref }] }];
  await scene.node.appendBatch("/jobs", records);
  const values = [];
  await scene.deliver(async (message) => values.push(await message.step("a", () => "second")));
  expect([values, scene.errors]).toEqual([["second"], []]);
});
