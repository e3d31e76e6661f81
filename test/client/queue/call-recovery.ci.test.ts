import { describe, expect, test } from "bun:test";
import { encodeChildren, toChildRecords } from "../../../src/client/queue/children/child-records.ts";
import { letPromisesSettle } from "../../../src/client/queue/steps/scheduling/result-order.ts";
import { eventually } from "../../support/eventually.ts";
import { CallScene, jobsOf, refusal } from "./call-scene.ts";
import { DAY_MS, fail } from "./step-scene.ts";

/** The ends of a round may arrive before or after the parent has gone to sleep. */
async function deliverRound(scene, handler) {
  if (["delayed", "ready"].includes(await scene.deliver(handler))) await scene.deliver(handler);
}

describe("redriving the children, and then the parents", () => {
  test.each(["all letters", "one letter"])("works with a dead-letter queue: %s", async (scope) => {
    await using scene = await CallScene.withParent({ attemptsMax: 1 });
    const failed = scene.client.queue("failed");
    await failed.create();
    await scene.children.updateSettings({ deadLetters: "/failed" });
    const handler = (message) => message.call("bill", scene.children, 7);
    await scene.deliver(handler);
    const [child] = await scene.waitingChildren();
    await scene.runChildren(fail);
    expect(await scene.deliver(handler)).toBe("dead");
    await eventually(async () => (await failed.describe()).ready === 1);

    await (scope === "all letters" ? scene.children.redrive() : scene.children.job(child.ref).retry());
    expect(await scene.waitingChildren()).toMatchObject([{ ref: child.ref, parent: child.parent }]);
    expect((await failed.describe()).ready).toBe(0);
    const stop = new AbortController();
    await scene.children.work(
      (message) => {
        stop.abort();
        return message.json();
      },
      { signal: stop.signal },
    );
    await scene.queue.redrive();
    await deliverRound(scene, handler);
    expect(await scene.job.result()).toBe(7);
  });

  test("a call that has won its race stays the winner after the timeout", async () => {
    await using scene = await CallScene.withParent({ attemptsMax: 1 });
    const handler = (message) => {
      const limit = () => message.sleep("limit", DAY_MS).then(scene.does("timed out"));
      return Promise.race([message.call("bill", scene.children, 7), limit()]);
    };
    await scene.deliver(handler);
    await scene.runChildren(fail);
    expect(await scene.deliver(handler)).toBe("dead");
    await scene.children.redrive();
    await scene.queue.redrive();
    await scene.deliver(handler);
    await scene.job.retry();
    expect(await scene.records()).toContain("elapsed limit");
    expect(await scene.deliver(handler)).toBe("delayed");
    expect(scene.ran).toEqual([]);
    expect(scene.errors.at(-1)).toMatch(/"limit" has ended.*redriven children of "bill".*cancel/);
    await scene.runChildren();
    await scene.deliver(handler);
    expect(await scene.job.result()).toBe(7);
  });

  test("the parent's letter says if that is too late, although the handler gets the same error", async () => {
    await using scene = await CallScene.withParent({ attemptsMax: 1 });
    const handler = (message) =>
      message.call("bill", scene.children, 7).catch(async (cause) => {
        if (cause.name !== "JobError") throw cause;
        scene.ran.push(cause.message);
        await message.step("notify", () => {});
        throw new Error("not billed", { cause });
      });
    await scene.deliver(handler);
    await scene.runChildren(fail);
    for (let round = 1; round <= 2; round++) {
      expect(await scene.deliver(handler)).toBe("dead");
      expect((await scene.job.describe()).error).toMatch(
        /its death is final.*rerun this job from the earliest step that it has compensated, or else from that call.*no luck/,
      );
      await scene.children.redrive();
      await scene.queue.redrive();
    }
    expect(scene.ran).toEqual([expect.stringMatching(/^no luck/), scene.ran[0]]);
  });

  test("works repeatedly, and without a warning, after a step has been added above the call", async () => {
    await using scene = await CallScene.withParent({ attemptsMax: 1 });
    await scene.deliver((message) => message.call("bill", scene.children, 7));
    await scene.runChildren(fail);
    const handler = async (message) => message.call("bill", scene.children, await message.step("amount", () => 7));
    await scene.children.redrive();
    expect(await scene.deliver(handler)).toBe("delayed");
    await scene.runChildren(fail);
    await scene.children.redrive();
    expect(await scene.deliver(handler)).toBe("delayed");
    await scene.runChildren();
    await scene.deliver(handler);
    expect([await scene.job.result(), scene.errors]).toEqual([7, []]);
  });

  test("changes nothing after a step has awaited the death, even if a replay reaches the call after that step", async () => {
    await using scene = await CallScene.withParent({ attemptsMax: 1 });
    const bill = (message) => message.call("bill", scene.children, 7);
    await scene.deliver(bill);
    await scene.runChildren(fail);
    await scene.deliver(async (message) => {
      const billing = bill(message);
      await message.step("refund", () => billing.catch(() => {}));
      return billing;
    });
    await scene.children.redrive();
    await scene.queue.redrive();
    const withSlowBranch = async (message) => {
      await message.step("refund", fail);
      await letPromisesSettle();
      await letPromisesSettle();
      return bill(message);
    };
    expect(await scene.deliver(withSlowBranch)).toBe("dead");
    expect((await scene.job.describe()).error).toContain("its death is final");
  });

  test("works with one child for each branch, although a sibling has stored steps since the death", async () => {
    await using scene = await CallScene.withParent({ attemptsMax: 1 });
    const handler = (message) => Promise.all(["anna", "ben"].map((name) => message.call(name, scene.children, name)));
    const invoice = (declined) => async (child) => {
      const name = child.json();
      if (name !== declined) await eventually(async () => (await scene.job.describe()).children.dead === 1);
      await child.step("charge", name === declined ? fail : scene.does(`charge ${name}`));
      return child.step("receipt", scene.does(`receipt ${name}`));
    };
    await scene.deliver(handler);
    await scene.runChildren(invoice("anna"));
    expect(await scene.deliver(handler)).toBe("dead");

    await scene.children.redrive();
    await scene.queue.redrive();
    expect(await scene.deliver(handler)).toBe("delayed");
    await scene.runChildren((child) => child.step("receipt", scene.does("receipt anna")));
    await scene.deliver(handler);
    expect(await scene.job.result()).toEqual(["receipt anna", "receipt ben"]);
    expect(scene.ran).toEqual(["charge ben", "receipt ben", "receipt anna"]);
  });

  test("a parent hears that its child has succeeded, even if the result is gone", async () => {
    await using scene = await CallScene.withParent({ attemptsMax: 1 });
    const handler = (message) => message.call("bill", scene.children, 7);
    await scene.deliver(handler);
    await scene.runChildren(fail);
    await scene.deliver(handler);
    await scene.children.redrive();
    const [child] = await scene.children.receive({ waitMs: 30_000 });
    await scene.children.settle({ ack: [child.receipt] });
    await scene.queue.redrive();
    await deliverRound(scene, handler);
    expect((await scene.job.describe()).error).toContain("Do not send it again");
  });

  test("a parent still has its child's error once the letter and the output are gone", async () => {
    await using scene = await CallScene.withParent({ attemptsMax: 1 });
    const handler = (message) => message.call("bill", scene.children, 7);
    await scene.deliver(handler);
    await scene.runChildren(fail);
    await scene.deliver(handler);
    await scene.children.purge({ dead: true });
    for await (const { name } of scene.client.list({ prefix: "/children/output/" })) await scene.client.stream(name).delete();
    await scene.queue.redrive();
    await deliverRound(scene, handler);
    expect((await scene.job.describe()).error).toMatch(/the job died.*gone with its dead letter.*no luck/);
  });
});

describe("a step and a call of one name", () => {
  const asStep = (scene) => (message) => message.step("bill", scene.does("bill"));
  const asList = (scene) => (message) => message.callEach("bill", scene.children, jobsOf("first", "bad"));
  const refuseSecondChild = (body, send) => (body.includes('"bad"') ? refusal(400, "schema_violation") : send());

  /** Stores the step beside the call, as a worker of 0.7.0 did. */
  async function storeStep(scene) {
    const [{ ref, receipt }] = await scene.queue.receive({ waitMs: 30_000 });
    const from = (await scene.job.steps({ calls: true })).length;
    const body = JSON.stringify({ receipt, from, step: { type: "step", name: "bill", value: "stored" } });
    const response = await fetch(`${scene.node.url}/_sys/queues/jobs/messages/${ref}/steps`, { method: "POST", body });
    expect(await response.json()).toMatchObject({ stored: true });
    await scene.queue.settle({ release: [receipt] });
  }

  test("the step is refused if only some children were sent, and the restored call goes on after a redrive", async () => {
    await using scene = await CallScene.withParent();
    scene.interceptSends(refuseSecondChild);
    await scene.deliver(asList(scene));
    expect(await scene.callNames()).not.toContain("bill");
    expect(await scene.deliver(asStep(scene))).toBe("dead");
    expect((await scene.job.describe()).error).toMatch(/was a call.*Keep the call.*redrive/);

    scene.interceptSends((_, send) => send());
    await scene.queue.redrive();
    await scene.deliver(asList(scene));
    await scene.runChildren();
    expect([await scene.deliver(asList(scene)), scene.ran]).toEqual(["succeeded", []]);
  });

  test("a job that has records of both kinds goes on as either", async () => {
    await using scene = await CallScene.withParent({ attemptsMax: 10 });
    scene.interceptSends(refuseSecondChild);
    await scene.deliver(asList(scene));
    await storeStep(scene);
    scene.interceptSends((_, send) => send());
    expect(await scene.deliver(asList(scene))).toBe("delayed");
    await scene.runChildren();
    expect(await scene.deliver(asStep(scene))).toBe("succeeded");
    expect([await scene.job.result(), scene.ran]).toEqual(["stored", []]);
  });
});

describe("children that no record lists", () => {
  test("are cancelled, although the next delivery's timeout wins at once", async () => {
    await using scene = await CallScene.withParent();
    const jobs = jobsOf(...["a", "b", "c"].map((letter) => letter.repeat(600_000)));
    // As after a crash, the children have arrived, and their references have not.
    const link = scene.children.linkForChildren();
    const [crashed] = await scene.queue.receive({ waitMs: 30_000 });
    const caller = { name: "each", parent: crashed, parentQueue: "jobs", nowMs: Date.now() };
    for (const record of toChildRecords(caller, link, encodeChildren("callEach", "each", jobs))) await link.send(record);
    await scene.queue.settle({ release: [crashed.receipt] });

    await scene.job.signal("limit");
    const handler = (message) => Promise.race([message.waitFor("limit", DAY_MS), message.callEach("each", scene.children, jobs)]);
    expect(await scene.deliver(handler)).toBe("succeeded");
    await scene.childrenCancelled();
    expect(scene.errors).toEqual([]);
  });
});

test("a child that was sent after a refused one is not sent again", async () => {
  await using scene = await CallScene.withParent({}, {}, { deduplicationMs: 0 });
  const handler = (message) => message.callEach("each", scene.children, jobsOf("first", "bad", "last"));
  scene.interceptSends((body, send) => (body.includes('"bad"') ? refusal(400, "schema_violation") : send()));
  await scene.deliver(handler);
  scene.interceptSends((_, send) => send());
  await scene.deliver(handler);
  expect(await scene.waitingChildren()).toHaveLength(3);
  await scene.runChildren();
  await scene.deliver(handler);
  expect((await scene.job.result()).map(({ value }) => value)).toEqual(["first", "bad", "last"]);
});

test("a call without await gets a warning", async () => {
  await using scene = await CallScene.withParent();
  expect(await scene.deliver((message) => void message.call("bill", scene.children, 1))).toBe("succeeded");
  expect(scene.errors).toEqual([expect.stringContaining("await each call")]);
});

test.each([
  ["the worker", "x".repeat(4_200_000), "the value has 4200002 bytes"],
  ["the server", "x", "refused with payload_too_large"],
])("a parent hears why %s has refused its child's result", async (_, result, problem) => {
  await using scene = await CallScene.withParent();
  const handler = (message) => message.callEach("bill", scene.children, jobsOf(7));
  await scene.deliver(handler);
  scene.intercept = (_url, body, send) => (body.includes('"result":"x"') ? refusal(413, "payload_too_large") : send());
  await scene.runChildren(() => result);
  expect(await scene.deliver(handler)).toBe("dead");
  expect((await scene.job.describe()).error).toContain(problem);
});
