/** Handlers with concurrent branches. These are the cases that `test/e2e/handlers` does not generate, or meets only by chance. */
import { describe, expect, test } from "bun:test";
import { setTimeout as pause } from "node:timers/promises";
import { STEP_RECORDS_MAX } from "../../../src/wire/jobs.ts";
import { eventually } from "../../support/eventually.ts";
import { DAY_MS, fail, Scene } from "./step-scene.ts";

/** Ships an order unless it is cancelled before it is packed. */
async function handleOrder(scene, message, between = () => pause(20)) {
  const prepare = async () => {
    await message.step("pick", () => {});
    await between();
    return message.step("pack", () => "ship");
  };
  const action = await Promise.race([prepare(), message.waitFor("cancel", DAY_MS)]);
  await message.step(action, scene.does(action));
}

/** Stores records without marks, as a worker of 0.6.0 does. */
async function storeUnmarked(scene, { ref, receipt }, steps) {
  for (const step of steps) {
    const body = JSON.stringify({ receipt, from: (await scene.records()).length, step });
    const response = await fetch(`${scene.node.url}/_sys/queues/jobs/messages/${ref}/steps`, { method: "POST", body });
    expect(await response.json()).toMatchObject({ stored: true });
  }
}

describe("a race keeps its winner after a late signal", () => {
  const stepsNamed = async (message, names) => {
    for (const name of names) await message.step(name, () => {});
  };

  test.each([
    ["if the code is the same", [], []],
    ["if a step has been added above it", [], ["new"]],
    ["if steps have been removed in many places", [..."a1b2c3d4e5f6"], [..."123456"]],
  ])("%s", async (_condition, namesBefore, namesAfter) => {
    await using scene = await Scene.withJob();
    const handle = (message, names) => stepsNamed(message, names).then(() => handleOrder(scene, message));
    await scene.deliver((message) => handle(message, namesBefore).then(fail));
    await scene.job.signal("cancel", "refund");
    expect([await scene.deliver((message) => handle(message, namesAfter)), scene.ran]).toEqual(["succeeded", ["ship"]]);
  });

  test("if a step has been added to the winning branch", async () => {
    await using scene = await Scene.withJob();
    await scene.deliver((message) => handleOrder(scene, message).then(fail));
    await scene.job.signal("cancel", "refund");
    const changed = (message) => handleOrder(scene, message, () => message.step("check", () => {}));
    await scene.deliver((message) => changed(message).then(fail));
    expect([await scene.deliver(changed), scene.ran]).toEqual(["succeeded", ["ship"]]);
  });

  test("if 0.6.0 has begun the job, and a step has been added to the winning branch", async () => {
    await using scene = await Scene.withJob();
    const steps = ["pick", "pack", "ship"].map((name) => ({ type: "step", name, value: "ship" }));
    await scene.deliver((message) => storeUnmarked(scene, message, [{ type: "wait", name: "cancel", ms: DAY_MS }, ...steps]).then(fail));
    await scene.job.signal("cancel", "refund");
    const changed = (message) => handleOrder(scene, message, () => message.step("check", () => {}));
    expect([await scene.deliver(changed), scene.ran]).toEqual(["succeeded", []]);
  });

  test("if it is awaited after a pause, and the signal came while its sequel ran", async () => {
    await using scene = await Scene.withJob();
    const handler = async (message) => {
      const cancel = message.waitFor("cancel", DAY_MS);
      const packed = await message.step("pack", () => "ship");
      await pause(20);
      const action = await Promise.race([cancel, packed]);
      await message.step(action, () => scene.job.signal("cancel", "refund").then(scene.does(action)));
    };
    await scene.deliver((message) => handler(message).then(fail));
    expect([await scene.deliver(handler), scene.ran]).toEqual(["succeeded", ["ship"]]);
  });

  test("if its pause takes much longer in the replay", async () => {
    await using scene = await Scene.withJob();
    await scene.deliver((message) => handleOrder(scene, message).then(fail));
    await scene.job.signal("cancel", "refund");
    expect([await scene.deliver((message) => handleOrder(scene, message, () => pause(600))), scene.ran]).toEqual(["succeeded", ["ship"]]);
  });
});

describe("a race is won", () => {
  test("by the first of two signals that came before their waits", async () => {
    await using scene = await Scene.withJob();
    for (const name of ["reject", "approve"]) await scene.job.signal(name, name);
    const winners = [];
    const handler = async (message) => {
      const branches = [message.step("work", () => "work"), message.waitFor("approve", DAY_MS), message.waitFor("reject", DAY_MS)];
      winners.push(await Promise.race(branches));
      await fail();
    };
    await scene.deliver(handler);
    await scene.deliver(handler);
    expect(winners).toEqual(["reject", "reject"]);
  });

  test("by the first in its list, if both branches have already ended", async () => {
    await using scene = await Scene.withJob();
    await scene.job.signal("cancel", "cancel");
    const winners = [];
    const handler = async (message) => {
      const branches = [message.waitFor("cancel", DAY_MS), message.step("pack", () => "pack")];
      await Promise.all(branches);
      winners.push(await Promise.race(branches));
    };
    expect([await scene.deliver(handler), winners]).toEqual(["succeeded", ["cancel"]]);
  });

  test("by the shorter sleep, if the job wakes after both", async () => {
    await using scene = await Scene.withJob();
    const winners = [];
    const handler = async (message) =>
      winners.push(await Promise.race([6000, 5000].map((ms) => message.sleep(`${ms}`, ms).then(() => ms))));
    await scene.deliver(handler);
    await scene.cluster.clock.advance(7000);
    expect([await scene.deliver(handler), winners]).toEqual(["succeeded", [5000]]);
  });

  test("by a signal that comes while a step runs", async () => {
    await using scene = await Scene.withJob();
    const winners = [];
    const handler = async (message) => {
      const stop = message.waitFor("stop", DAY_MS);
      await message.step("begin", () => {});
      const runUntilStop = () => scene.job.signal("stop", "stopped").then(() => stop);
      winners.push(await Promise.race([stop, message.step("work", runUntilStop).then(() => "finished")]));
    };
    expect([await scene.deliver(handler), winners]).toEqual(["succeeded", ["stopped"]]);
  });

  test("by a step that an earlier delivery stores late, while this one still runs it", async () => {
    await using scene = await Scene.withJob();
    const [earlier] = await scene.queue.receive();
    await scene.queue.settle({ release: [earlier.receipt] });
    const winners = [];
    const handler = async (message) => {
      const slow = message.step("slow", () => new Promise(() => {}));
      const quick = message.step("quick", () => storeUnmarked(scene, earlier, [{ type: "step", name: "slow", value: "slow" }]));
      winners.push(await Promise.race([slow, quick]));
    };
    expect([await scene.deliver(handler), winners]).toEqual(["succeeded", ["slow"]]);
  });

  test("by an early signal that won it under 0.6.0, which stored no start", async () => {
    await using scene = await Scene.withJob();
    await scene.job.signal("cancel", "refund");
    const steps = ["pick", "refund", "pack"].map((name) => ({ type: "step", name, value: "ship" }));
    await scene.deliver((message) => storeUnmarked(scene, message, steps).then(fail));
    expect([await scene.deliver((message) => handleOrder(scene, message)), scene.ran]).toEqual(["succeeded", []]);
  });

  test("by the step that won it before the other branch reached its early signal", async () => {
    await using scene = await Scene.withJob();
    await scene.job.signal("cancel", "cancel");
    await scene.deliver((message) => message.step("pack", () => "pack").then(fail));
    const winners = [];
    const handler = async (message) => winners.push(await Promise.race([message.waitFor("cancel", DAY_MS), message.step("pack", fail)]));
    expect([await scene.deliver(handler), winners]).toEqual(["succeeded", ["pack"]]);
  });
});

describe("a step that has lost a race against a signal", () => {
  test("can be aborted without the option signal, and is then not retried while later steps run", async () => {
    await using scene = await Scene.withJob();
    const handler = async (message) => {
      const writing = new AbortController();
      const write = () => {
        scene.ran.push("write");
        return scene.job.signal("stop").then(() => pause(DAY_MS, null, { signal: writing.signal }));
      };
      await Promise.race([message.step("write", write), message.waitFor("stop", DAY_MS)]);
      writing.abort();
      for (const name of ["save", "notify"]) await message.step(name, () => pause(300).then(scene.does(name)));
    };
    expect([await scene.deliver(handler), scene.ran]).toEqual(["succeeded", ["write", "save", "notify"]]);
  });

  test("delays the acknowledgement, but not the result", async () => {
    await using scene = await Scene.withJob({}, { output: true });
    await scene.job.signal("stop", "stopped");
    const write = async () => scene.ran.push(await scene.job.result(), await pause(1200, "ended"));
    const handler = (message) => Promise.race([message.step("write", write), message.waitFor("stop", DAY_MS)]);
    expect([await scene.deliver(handler), scene.ran, scene.errors]).toEqual(["succeeded", ["stopped", "ended"], []]);
  });

  test("and hangs does not keep a failed attempt from ending", async () => {
    await using scene = await Scene.withJob({ leaseMs: 1000 });
    await scene.job.signal("stop");
    const handler = async (message) => {
      await Promise.race([message.step("write", () => new Promise(() => {})), message.waitFor("stop", DAY_MS)]);
      await message.step("save", fail, { attemptsMax: 1 });
    };
    expect([await scene.deliver(handler), scene.errors]).toEqual(["dead", ["no luck", "no luck"]]);
  });
});

describe("marks", () => {
  test("spare a replay the wait for the steps within a stored step", async () => {
    await using scene = await Scene.withJob();
    const handler = (message) => message.step("outer", () => message.step("inner", () => 1));
    await scene.deliver((message) => handler(message).then(fail));
    expect(await scene.deliver(handler, { sleepAfterMs: DAY_MS })).toBe("succeeded");
  });
});

describe("a job with an open wait", () => {
  /** Returns once the wait is parked, so that a slow machine does not shorten the time that the handler's own work overlaps it. */
  async function openWait(message) {
    const approval = message.waitFor("approval", DAY_MS);
    await Promise.race([approval, message.step("begin", () => {})]);
    return { approval };
  }
  const untilAsleep = ({ signal }) => new Promise((resolve) => signal.addEventListener("abort", () => setTimeout(resolve, 1)));

  test.each([
    ["for its handler's own work", {}, () => pause(100)],
    ["for as long as sleepAfterMs says", { sleepAfterMs: 800 }, () => pause(600)],
    ["while its handler reports", {}, (message) => Array.fromAsync(Array(6), () => pause(100).then(() => message.report("busy")))],
    [
      "while the event loop is blocked",
      {},
      () =>
        pause(1)
          .then(() => Bun.sleepSync(400))
          .then(() => pause(20)),
    ],
  ])("stays awake %s", async (_reason, options, work) => {
    await using scene = await Scene.withJob();
    const handler = async (message) => {
      const { approval } = await openWait(message);
      await work(message);
      await message.step("ask", scene.does("ask"));
      await approval;
    };
    expect([await scene.deliver(handler, options), scene.ran, scene.errors]).toEqual(["delayed", ["ask"], []]);
  });

  test.each([
    ["calls a step later", (message, approval) => Promise.any([approval, untilAsleep(message).then(() => message.step("ask", fail))])],
    ["returns later", (message, approval) => Promise.any([approval, untilAsleep(message)])],
    ["is aborted", (message, approval) => Promise.all([approval, pause(DAY_MS, null, { signal: message.signal })])],
    [
      "keeps reporting",
      (message, approval) => {
        const reporting = setInterval(() => message.report(1), 20);
        message.defer(() => clearInterval(reporting));
        return approval;
      },
    ],
  ])(
    "sleeps with a warning that names the wait, if the handler %s",
    async (_what, work) => {
      await using scene = await Scene.withJob();
      const handler = async (message) => work(message, (await openWait(message)).approval);
      const warning = expect.stringContaining('went to sleep for "approval" while its handler was still working');
      expect(await scene.deliver(handler)).toBe("delayed");
      await eventually(() => scene.errors.length > 0);
      expect(scene.errors).toEqual([warning]);
    },
    180_000,
  );

  test("stays awake until its handler has awaited the wait", async () => {
    await using scene = await Scene.withJob();
    const handler = async (message) => {
      const approval = message.waitFor("approval", DAY_MS);
      await message.step("begin", () => {});
      await pause(400);
      await message.step("ask", scene.does("ask"));
      await approval;
    };
    expect([await scene.deliver(handler, { sleepAfterMs: 0 }), scene.ran, scene.errors]).toEqual(["delayed", ["ask"], []]);
  });

  test("sleeps without a warning if the handler only cleans up", async () => {
    await using scene = await Scene.withJob();
    const handler = (message) => {
      message.defer(() => pause(300).then(() => message.report("paused")));
      return message.waitFor("approval", DAY_MS);
    };
    expect([await scene.deliver(handler), scene.errors]).toEqual(["delayed", []]);
  });

  test("does not time out during the pause before its sleep", async () => {
    await using scene = await Scene.withJob();
    // Without the network, even a slow machine reaches the wait before the timeout.
    const steps = [{ type: "wait", name: "approval", ms: DAY_MS, atMs: 0 }];
    const responses = [{ status: "running", stored: false, next: 1, more: false, nowMs: 0, steps }];
    scene.intercept = (url, _body, send) => (url.endsWith("/steps") ? Response.json({ responses }) : send());
    const handler = (message) => message.waitFor("approval", DAY_MS);
    expect([await scene.deliver(handler, { timeoutMs: 100 }), scene.errors]).toEqual(["delayed", []]);
  });
});

test("a worker warns if it has skipped a result that the handler then asks for", async () => {
  await using scene = await Scene.withJob();
  const inTurn = async (message, first, second) => {
    await message.step(first, () => {});
    await pause(1);
    await message.step(second, () => {});
  };
  await scene.deliver((message) => inTurn(message, "a", "b").then(fail));
  expect(await scene.deliver((message) => inTurn(message, "b", "a"))).toBe("succeeded");
  expect(scene.errors).toEqual(["no luck", expect.stringContaining('reached "a" only after it had got later results')]);
});

test("a worker warns if it skips a call beside a race", async () => {
  await using scene = await Scene.withJob();
  await scene.deliver((message) => handleOrder(scene, message).then(fail));
  const withoutPicking = (message) => Promise.race([message.step("pack", fail), message.waitFor("cancel", DAY_MS)]);
  expect(await scene.deliver(withoutPicking)).toBe("succeeded");
  expect(scene.errors).toEqual(["no luck", expect.stringContaining('goes on without "pick",')]);
});

test("a parent with many early signals needs no records for their waits", async () => {
  await using scene = await Scene.withJob();
  const names = Array.from({ length: 51 }, (_, index) => `child ${index}`);
  for (const name of names) await scene.job.signal(name);
  await scene.deliver((message) => Promise.all(names.map((name) => message.waitFor(name, DAY_MS))).then(fail));
  expect([scene.errors, await scene.records()]).toEqual([["no luck"], names.map((name) => `signal ${name}`)]);
});

test("a loop of short sleeps gives its slot back after a few", async () => {
  await using scene = await Scene.withJob({ leaseMs: 3_600_000 });
  const ticking = setInterval(() => (scene.pausedMs += 10), 5);
  const handler = async (message) => {
    for (let round = 0; round < 30; round++) await message.sleep(`round ${round}`, 20);
  };
  const state = await scene.deliver(handler).finally(() => clearInterval(ticking));
  expect([state, scene.errors]).toEqual([expect.stringMatching(/ready|delayed/), []]);
});

test("of 1,200 concurrent steps, only those run that can be stored", async () => {
  await using scene = await Scene.withJob();
  // Storing so many records would take long, so the worker gets copies of one. They leave room for 1,000 more.
  await scene.job.signal("filler");
  const withCopies = (_, value) => (value?.[0]?.name === "filler" ? Array(STEP_RECORDS_MAX - 1000).fill(value[0]) : value);
  const withoutSteps = (name, value) => (name === "steps" ? undefined : value);
  scene.intercept = async (url, body, send) => {
    const response = await send();
    if (url.endsWith("/receive")) return Response.json(JSON.parse(await response.text(), withoutSteps));
    return body.includes('"from":0') ? Response.json(JSON.parse(await response.text(), withCopies)) : response;
  };
  const handler = (message) => Promise.all(Array.from({ length: 1200 }, (_, index) => message.step(`${index}`, scene.does(index))));
  expect([await scene.deliver(handler), scene.ran.length, (await scene.records()).length]).toEqual(["dead", 1000, 1001]);
}, 180_000);
