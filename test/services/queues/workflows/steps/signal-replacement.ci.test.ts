/** A signal that a worker has found invalid can be replaced, but never one on which a handler may have acted. */
import { describe, expect, spyOn, test } from "bun:test";
import { ClusterStreams } from "../../../../../src/services/cluster/cluster-streams.ts";
import { fromStepRecord, toStepRecord } from "../../../../../src/services/queues/workflows/steps/step-format.ts";
import { StepStreams } from "../../../../../src/services/queues/workflows/steps/step-streams.ts";
import { nameOfInvalidSignal, positionOfInvalidSignal } from "../../../../../src/wire/invalid-signal.ts";
import { QUEUE_LOOKAHEAD } from "../../../../../src/wire/queue-settings.ts";
import { quiet } from "../../../../support/manual-clock.ts";
import { PayloadCluster } from "../../../payloads/payload-cluster.ts";
import { JobRequests } from "../../job-requests.ts";

const DAY_MS = 86_400_000;
const CHARGE = { type: "step", name: "charge", value: 7, seen: 0 };
const WAIT = { type: "wait", name: "approval", ms: DAY_MS, seen: 1 };
const REPORT = "approval (invalid, record 2)";
const AFTER_REPLACEMENT = ["step charge 7", "wait approval undefined", `signal ${REPORT} null`, "signal approval true"];

const describeSteps = (steps) => steps.map(({ type, name, value }) => `${type} ${name} ${value}`);

class Order {
  message;

  constructor(
    public queue: JobRequests,
    readonly ref: string,
  ) {}

  /** The job is leased, and has these records. A signal is given as its value. */
  static async with(cluster, records = [CHARGE, WAIT, { signal: null }], settings = {}) {
    const queue = await JobRequests.create(cluster, { leaseMs: 60_000, backoffMs: 3_600_000, backoffMaxMs: 3_600_000, ...settings });
    const order = new Order(queue, await queue.post());
    await order.receive();
    for (const record of records) await order.add(record);
    return order;
  }

  async receive() {
    this.message = await this.queue.receiveOne();
    return this.message;
  }

  async add(record) {
    if ("signal" in record) return expect(await this.signal(record.signal, record.name)).toBe(true);
    const request = { receipt: this.message.receipt, from: (await this.steps()).length, step: record };
    expect(await this.queue.call("POST", `/messages/${this.ref}/steps`, request)).toMatchObject({ stored: true });
  }

  async signal(value, name = "approval") {
    return (await this.queue.call("POST", `/messages/${this.ref}/signals`, { name, value })).accepted;
  }

  fail(outcome, failedStep = REPORT) {
    return this.queue.settle({ [outcome]: [{ receipt: this.message.receipt, error: "invalid", failedStep }] });
  }

  retry() {
    return this.queue.call("POST", `/messages/${this.ref}/retry`, {});
  }

  async steps() {
    const steps = [];
    for (let page = { more: true, next: 0 }; page.more; steps.push(...page.steps)) {
      page = await this.queue.call("GET", `/messages/${this.ref}/steps?from=${page.next}`);
    }
    return steps;
  }

  /** Receives the job, and returns the records that its worker gets, with the message or by a read. */
  async replay() {
    const { ref, receipt, steps } = await this.receive();
    return describeSteps(steps ?? (await this.queue.call("POST", `/messages/${ref}/steps`, { receipt, from: 0 })).steps);
  }
}

test("the stored form of a replacement is pinned", () => {
  const step = { type: "signal", name: "a", value: "true", ms: null, replaces: 2, atMs: 7 };
  const text = '{"type":"signal","name":"a","value":true,"replaces":2,"atMs":7}';
  expect([toStepRecord(step), fromStepRecord({ text, timestampMs: 5 })]).toEqual([text, step]);
});

test("the name of an invalid signal fits the limit of names, and gives its position back", () => {
  const name = nameOfInvalidSignal("😀".repeat(127), 999);
  expect([name.length, name.isWellFormed(), positionOfInvalidSignal(name)]).toEqual([255, true, 999]);
  expect(positionOfInvalidSignal("approval")).toBeNull();
});

describe("a signal is replaced", () => {
  test("during the job's backoff, which ends, and every later delivery gets only the new value", async () => {
    await using cluster = new PayloadCluster();
    const order = await Order.with(cluster);
    await order.fail("retry");
    expect([await order.signal(true), await order.signal(true)]).toEqual([true, true]);
    expect(await order.replay()).toEqual(AFTER_REPLACEMENT);
    await order.queue.settle({ release: [order.message.receipt] });
    expect(await order.replay()).toEqual(AFTER_REPLACEMENT);
  });

  test("if the job's dead letter is stored while the signal is being checked", async () => {
    await using cluster = new PayloadCluster();
    const order = await Order.with(cluster);
    const checking = Promise.withResolvers();
    const stored = Promise.withResolvers();
    const { appendCopies } = ClusterStreams.prototype;
    using _appends = spyOn(ClusterStreams.prototype, "appendCopies").mockImplementation(async function (...values) {
      await checking.promise;
      await appendCopies.apply(this, values);
      stored.resolve();
    });
    await order.fail("reject");
    const { readOne } = StepStreams.prototype;
    using _reads = spyOn(StepStreams.prototype, "readOne").mockImplementation(async function (...values) {
      checking.resolve();
      await stored.promise;
      await quiet();
      return readOne.apply(this, values);
    });
    expect(await order.signal(true)).toBe(true);
    await order.retry();
    expect(await order.replay()).toEqual(AFTER_REPLACEMENT);
  });

  test("in a dead letter, across restarts", async () => {
    await using cluster = new PayloadCluster();
    const order = await Order.with(cluster);
    await order.fail("reject");
    order.queue = await order.queue.restart();
    expect(await order.signal(true)).toBe(true);
    order.queue = await order.queue.restart();
    expect(await order.queue.fates(order.ref)).toEqual(["dead"]);
    await order.retry();
    expect(await order.replay()).toEqual(AFTER_REPLACEMENT);
  });

  test("in a dead letter of a queue with a long backlog", async () => {
    await using cluster = new PayloadCluster();
    const order = await Order.with(cluster);
    await order.fail("reject");
    for (const count of [QUEUE_LOOKAHEAD, 1000]) await order.queue.sendAll(Array(count).fill("later"));
    expect(await order.signal(true)).toBe(true);
  });

  test("after a redrive, but only until the job is delivered again", async () => {
    await using cluster = new PayloadCluster();
    const order = await Order.with(cluster);
    await order.fail("reject");
    await order.retry();
    expect(await order.signal("yes")).toBe(true);
    await order.receive();
    await order.fail("reject", "approval (invalid, record 3)");
    await order.retry();
    await order.queue.settle({ release: [(await order.receive()).receipt] });
    order.queue = await order.queue.restart();
    expect(await order.signal(true)).toBe(false);
  });

  test("again if its replacement is invalid too", async () => {
    await using cluster = new PayloadCluster();
    const order = await Order.with(cluster);
    await order.fail("retry");
    await order.signal("yes");
    await order.receive();
    await order.fail("retry", "approval (invalid, record 3)");
    expect(await order.signal(true)).toBe(true);
    expect((await order.replay()).slice(2)).toEqual([
      `signal ${REPORT} null`,
      "signal approval (invalid, record 3) yes",
      "signal approval true",
    ]);
  });

  test("if it came early, although the job has stored steps on its way to the wait", async () => {
    await using cluster = new PayloadCluster();
    const order = await Order.with(cluster, [{ signal: null }, CHARGE, { ...WAIT, seen: 2 }]);
    await order.fail("reject", "approval (invalid, record 0)");
    expect(await order.signal(true)).toBe(true);
  });

  test("although other signals, and waits that do not depend on it, were stored later", async () => {
    await using cluster = new PayloadCluster();
    const order = await Order.with(cluster, [CHARGE, WAIT, { signal: null }, { ...WAIT, name: "cancel" }, { signal: 1, name: "cancel" }]);
    await order.fail("reject");
    expect(await order.signal(true)).toBe(true);
  });

  test("also for a reader whose page ends before the replacement", async () => {
    await using cluster = new PayloadCluster();
    const large = [1, 2, 3, 4, 5].map((number) => ({ signal: "x".repeat(1_000_000), name: `large ${number}` }));
    const order = await Order.with(cluster, [CHARGE, WAIT, { signal: null }, ...large]);
    await order.fail("reject");
    await order.signal(true);
    order.queue = await order.queue.restart();
    expect((await order.steps()).map(({ name }) => name).filter((name) => name.startsWith("approval"))).toEqual([
      "approval",
      REPORT,
      "approval",
    ]);
  });
});

describe("a signal stays", () => {
  const later = {
    "a step": { type: "step", name: "refund", value: 1, seen: 3 },
    "a step that began before it": { type: "step", name: "pack", value: 1, seen: 1 },
    "a wait that followed it": { type: "sleep", name: "rest", ms: 1, seen: 3 },
    "a wait without a mark": { type: "sleep", name: "rest", ms: 1 },
  };
  test.each(Object.entries(later))("if %s was stored after it", async (_case, record) => {
    await using cluster = new PayloadCluster();
    const order = await Order.with(cluster, [CHARGE, WAIT, { signal: null }, record]);
    await order.fail("reject");
    expect(await order.signal(true)).toBe(false);
  });

  test.each(["approval", "approval (invalid, record 1)", "other (invalid, record 2)"])("if the job has died in %j", async (failedStep) => {
    await using cluster = new PayloadCluster();
    const order = await Order.with(cluster);
    await order.fail("reject", failedStep);
    expect(await order.signal(true)).toBe(false);
  });

  test("if it is itself a replacement that no worker has rejected", async () => {
    await using cluster = new PayloadCluster();
    const order = await Order.with(cluster);
    await order.fail("reject");
    expect([await order.signal(true), await order.signal(false), await order.signal(null)]).toEqual([true, false, false]);
  });

  const endings = {
    "was released": ({ queue, message }) => queue.settle({ release: [message.receipt] }),
    "was snoozed": ({ queue, message }) => queue.settle({ snooze: [{ receipt: message.receipt, delayMs: DAY_MS }] }),
    "has failed otherwise": (order) => order.fail("retry", "ship"),
    "has lost its lease": ({ queue }) => queue.cluster.clock.advance(61_000),
  };
  test.each(Object.entries(endings))("while a later delivery runs, and if that %s", async (_case, end) => {
    await using cluster = new PayloadCluster();
    const order = await Order.with(cluster);
    await order.fail("retry");
    await order.retry();
    // Its worker must read the steps, and so wait for a replacement that is being stored.
    expect((await order.receive()).steps).toBeUndefined();
    const error = await order.queue.errorOf("POST", `/messages/${order.ref}/signals`, { name: "approval", value: true });
    expect(error).toMatch(/^503 the invalid signal "approval" cannot be replaced until the job's current attempt has ended/);
    await end(order);
    expect(await order.signal(true)).toBe(false);
    order.queue = await order.queue.restart();
    expect(await order.signal(true)).toBe(false);
  });
});
