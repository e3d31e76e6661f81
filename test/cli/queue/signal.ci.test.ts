/** No slip with `pico queue signal` looks like a success while its job stays stuck. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { z } from "zod";
import { runProgram } from "../../../src/cli/program.ts";
import { PermanentError } from "../../../src/client/index.ts";
import { useSharedNode } from "../../client/queue/typed/shared-node.ts";
import { FakeProcess } from "../fake-process.ts";

setDefaultTimeout(180_000);

const DAY_MS = 86_400_000;
const { url, newQueue } = useSharedNode();

const approve = (order) => order.waitFor("approval", DAY_MS);

/** Returns a job that has had one delivery. */
async function startOrder(handle = approve, sendOptions = {}) {
  const queue = await newQueue({ body: z.null(), signals: { approval: z.boolean() } });
  const ref = await queue.send(null, sendOptions);
  const deliver = () => {
    const stop = new AbortController();
    const once = (order) => {
      stop.abort();
      return handle(order);
    };
    return queue.work(once, { concurrency: 1, signal: stop.signal, sleepAfterMs: 0, onError() {} });
  };
  /** `beforeSleep` runs whenever the command pauses between two lookups, in no time. */
  const run = async (command, words = [], beforeSleep = async () => {}) => {
    const self = new FakeProcess({ environment: { PICO_ENDPOINT: url() } });
    const { clock } = self;
    let nowMs = 0;
    const schedule = (delayMs, callback) => {
      if (delayMs !== 50) return clock.schedule(delayMs, callback);
      nowMs += 500;
      void beforeSleep().then(callback);
      return { cancel() {} };
    };
    Object.assign(self, { clock: { ...clock, schedule, monotonicMs: () => nowMs } });
    const exitCode = await runProgram(["queue", command, queue.name, ref, ...words], self);
    return `${exitCode} ${self.errorText}`;
  };
  await deliver();
  return { queue, ref, deliver, run };
}

test("an invalid value fails the command, and a valid one then replaces it", async () => {
  const { queue, ref, deliver, run } = await startOrder();
  const failure =
    /^1 accepted=true\npico: .*the signal is stored, but the job has failed: invalid signal "approval" .*a valid signal can replace it/;
  expect(await run("signal", ["approval", "1"], deliver)).toMatch(failure);
  expect(await run("signal", ["approval", "1"])).toMatch(failure);
  expect(await run("signal", ["other"])).toContain('the job cannot go on, because its signal "approval" is invalid');
  expect(await run("retry")).toContain('retried=true\npico: the job still has the invalid signal "approval"');
  await deliver();
  expect(await run("signal", ["approval", "true"])).toEndWith(
    `only after a redrive: pico queue redrive ${queue.name} ${ref} --endpoint ${url()}\n`,
  );
  expect(await run("redrive")).toBe("0 redriven=1\n");
  await deliver();
  expect(await run("signal", ["approval", "true"])).toMatch(/^1 .*is too late: the job has ended \(succeeded\)/);
});

test("a dead job whose replacement is invalid too must be redriven first, and the error says so", async () => {
  const { queue, ref, deliver, run } = await startOrder();
  await run("signal", ["approval", '"yes"'], deliver);
  await run("retry");
  await deliver();
  await run("signal", ["approval", '"no"']);
  expect(await run("signal", ["approval", "true"])).toMatch(/^1 .*another value, "no"; if that value is invalid, .*pico queue redrive/);
  await run("redrive");
  await deliver();
  expect(await run("signal", ["approval", "true"])).toStartWith("0 accepted=true\n");
  await run("redrive");
  await deliver();
  expect(await queue.job(ref).describe()).toMatchObject({ state: "done", outcome: "succeeded" });
});

test("a valid signal that finishes the job prints no note", async () => {
  const { deliver, run } = await startOrder();
  expect(await run("signal", ["approval", "true"], deliver)).toBe("0 accepted=true\n");
});

test("a signal without a value is true, and null is refused", async () => {
  const { queue, ref, run } = await startOrder();
  expect(await run("signal", ["approval", "null"])).toMatch(/^[12] .*would look like the timeout/);
  await run("signal", ["approval"]);
  expect((await queue.job(ref).steps()).at(-1)).toMatchObject({ type: "signal", value: true });
});

test("retry leaves a wait open, and time-out ends the one that it names", async () => {
  const { queue, ref, deliver, run } = await startOrder();
  expect(await run("retry")).toContain('the job still waits for "approval"');
  await deliver();
  expect(await run("time-out", ["aproval"])).toMatch(/^1 .*does not wait for the signal "aproval"/);
  expect(await run("time-out", ["approval"])).toBe("0 timedOut=true\n");
  await deliver();
  expect((await queue.job(ref).describe()).outcome).toBe("succeeded");
});

test("a job that dies after its signal is shown with its error", async () => {
  const { deliver, run } = await startOrder((order) => approve(order).catch(() => Promise.reject(new Error("the order has failed"))));
  expect(await run("signal", ["approval", "1"], deliver)).toContain("the job has got the signal, and has died: the order has failed");
});

test("a redrive of one job does not time out its wait", async () => {
  const { queue, ref, run } = await startOrder();
  expect(await run("redrive")).toStartWith("0 redriven=0\npico: the job is not dead");
  expect((await queue.job(ref).describe()).wait?.name).toBe("approval");
  expect(await run("redrive", ["--key", "a"])).toMatch(/^2 .*REF and a filter cannot be used together/);
});

test("a misspelled name is told which signal the job waits for", async () => {
  const { run } = await startOrder();
  expect(await run("signal", ["aproval", "true"])).toContain('the job still waits for the signal "approval", and not for "aproval"');
});

test.each([
  ["sleeps", (order) => order.sleep("rest", DAY_MS), "the job still sleeps until 20"],
  ["is dead", () => Promise.reject(new PermanentError("no")), "the job is dead, and gets the signal only after a redrive"],
])("a signal to a job that %s says so", async (_case, handle, note) => {
  const { run } = await startOrder(handle);
  expect(await run("signal", ["approval", "true"])).toStartWith(`0 accepted=true\npico: ${note}`);
});

test("a signal to a job of a paused queue says so", async () => {
  const { queue, run } = await startOrder();
  await queue.updateSettings({ paused: true });
  expect(await run("signal", ["approval", "true"])).toContain(
    `its queue is paused; see pico queue resume ${queue.name} --endpoint ${url()}`,
  );
});

test("a signal to a job whose key is paused says so", async () => {
  const { queue, run } = await startOrder(approve, { key: "acme" });
  await queue.updateSettings({ fair: true });
  await queue.pauseKey("acme", DAY_MS);
  expect(await run("signal", ["approval", "true"])).toContain('the job is ready, but its key "acme" is paused until 20');
});

test("a signal to a job whose key has used up its rate says so", async () => {
  const { queue, run } = await startOrder(approve, { key: "acme" });
  await queue.updateSettings({ keyRateMax: 1, keyRatePeriodMs: DAY_MS });
  await queue.send(null, { key: "acme" });
  await queue.receive();
  expect(await run("signal", ["approval", "true"])).toContain("the job is ready, but may be waiting for its key's rate");
});

test("a signal that is too late is told what has ended the wait", async () => {
  const signalled = await startOrder();
  await signalled.queue.job(signalled.ref).signal("approval", false);
  expect(await signalled.run("signal", ["approval", "true"])).toMatch(
    /^1 .*that wait has got another value, false; if that value is invalid, repeat/,
  );
  const timedOut = await startOrder();
  await timedOut.run("time-out", ["approval"]);
  expect(await timedOut.run("signal", ["approval", "true"])).toMatch(/^1 .*that wait has timed out at 20/);
});

test("an invalid signal on which a step depends is final, and the error has the remedy", async () => {
  const { deliver, run } = await startOrder(async (order) => {
    try {
      await approve(order);
    } catch (error) {
      if (error.message.startsWith("invalid signal")) await order.step("complain", () => 1);
      throw error;
    }
  });
  await run("signal", ["approval", "1"], deliver);
  expect(await run("signal", ["approval", "true"])).toMatch(/^1 .*has stored steps that may depend on it; .*change the handler/);
});
