/** The stored form of calls, their limits, the requests that are refused, and what the CLI shows. */

import { describe, expect, spyOn, test } from "bun:test";
import { runProgram } from "../../../../../src/cli/program.ts";
import { PicoClient } from "../../../../../src/client/index.ts";
import { MIB } from "../../../../../src/lib/units.ts";
import { withAddedDefaults } from "../../../../../src/services/queues/definitions/settings.ts";
import { QUEUE_RECORD } from "../../../../../src/services/queues/state/format/record-format.ts";
import { toStorableEnd, withinTotal } from "../../../../../src/services/queues/workflows/children/end-limits.ts";
import { Parents } from "../../../../../src/services/queues/workflows/children/parents.ts";
import { askCalledQueue } from "../../../../../src/services/queues/workflows/children/requests.ts";
import { Watchers } from "../../../../../src/services/queues/workflows/children/watchers.ts";
import { formatCall, parseCall, parseEndedStep, toEndedStep } from "../../../../../src/services/queues/workflows/steps/call-format.ts";
import { CallTable } from "../../../../../src/services/queues/workflows/steps/call-table.ts";
import { fromStepRecord, toStepRecord } from "../../../../../src/services/queues/workflows/steps/step-format.ts";
import { StepSummaries, StepSummary } from "../../../../../src/services/queues/workflows/steps/step-summaries.ts";
import { CALL_RESULTS_BYTES_MAX, refPrefixOf, STEPS_VERSION } from "../../../../../src/wire/jobs.ts";
import { FakeProcess } from "../../../../cli/fake-process.ts";
import { MemoryNode } from "../../../../support/memory-node.ts";
import { AUTH, issue, ROOT } from "../../../auth/secure-cluster.ts";
import { PayloadCluster } from "../../../payloads/payload-cluster.ts";
import { Family } from "./family.ts";

const resultOf = (value: string) => `{"type":"result","value":${value}}`;
const tooLarge = (text: string) => ({ type: "removed", outcome: "succeeded", error: expect.stringContaining(text) });

describe("the stored form", () => {
  const textOf = (step) => toStepRecord({ ...step, atMs: 5 }).replace(/,"atMs":5}$/, "}");
  const stepOf = (text: string) => fromStepRecord({ text, timestampMs: 5 });

  test("of a call is pinned", () => {
    const text = '{"type":"call","name":"bill","value":{"queue":"invoices","queueId":9,"parent":"a-0-1-5","refs":["b-0-2-6"]},"seen":0}';
    const call = { refs: ["b-0-2-6"], parent: "a-0-1-5", queueId: 9, queue: "invoices" };
    expect(textOf({ type: "call", name: "bill", value: formatCall(call), ms: null, seen: 0 })).toBe(text);
    expect(parseCall(stepOf(text))).toEqual(call);
  });

  test.each([
    ['{ "value": 9007199254740993, "type": "result" }', resultOf("9007199254740993")],
    ['{"error":"bad","type":"dead"}', '{"type":"dead","error":"bad"}'],
    ['{"type":"removed","outcome":"purged","error":7,"other":1}', '{"type":"removed","error":"","outcome":"purged"}'],
  ])("of the end %s is pinned", (event, end) => {
    const text = `{"type":"ended","name":"bill","value":{"index":12,"end":${end}}}`;
    expect(textOf(toEndedStep("bill", 12, toStorableEnd(event)))).toBe(text);
    expect(parseEndedStep(stepOf(text))).toEqual({ index: 12, type: JSON.parse(end).type });
  });

  test.each([
    { entries: [[1, 0, 1, 0, 0, 1, 0, 0, 0, 0, null, 5, { call: "bill" }]] },
    { config: { settings: withAddedDefaults({}), hasCalls: true } },
    { originals: [["--0-2-6", 0, 1, 5, "a-0-1-5"]] },
  ])("of the queue's record %j is read and written unchanged", (stored) => {
    const record = QUEUE_RECORD.decode(stored);
    expect(QUEUE_RECORD.encode(record)).toEqual(stored);
  });
});

describe("limits", () => {
  test("a result that is too large or too deep becomes an error", () => {
    const endOf = (value: string) => JSON.parse(toStorableEnd(resultOf(value)));
    expect(endOf(`"${"x".repeat(MIB - 2)}"`).type).toBe("result");
    expect(endOf(`"${"x".repeat(MIB - 1)}"`)).toEqual(tooLarge("1048577 bytes"));
    expect(endOf("[".repeat(257) + "]".repeat(257))).toEqual(tooLarge("257 levels"));
  });

  test("a result beyond its parent's total becomes an error, and a death is still stored", () => {
    const steps = [resultOf("1"), resultOf("2"), '{"type":"dead","error":"bad"}'].map((end, index) => toEndedStep("a", index, end));
    const table = new CallTable();
    table.add(steps[0], 1);
    const ends = withinTotal(steps, CALL_RESULTS_BYTES_MAX - table.resultBytes).map(({ value }) => JSON.parse(value).end);
    expect(ends).toEqual([{ type: "result", value: 1 }, tooLarge("64 MiB in total"), { type: "dead", error: "bad" }]);
  });

  test("the results of a partial call do not count once it is replaced, because they are stored again", () => {
    const table = new CallTable();
    const sizes = ["a (partial 1)", "a (partial 2)", "a"].map((name, at) => {
      table.add({ type: "call", name, value: '{"refs":["b-0-2-6"]}', ms: null }, 2 * at);
      table.add(toEndedStep(name, 0, resultOf("1")), 2 * at + 1);
      return table.resultBytes;
    });
    expect(sizes).toEqual([45, 45, 45]);
  });

  test("a call beyond a job's open children is refused, and those that no stored call lists are cancelled", async () => {
    await using family = await Family.create();
    // Following 100,000 children would only take time.
    using _ = spyOn(Parents.prototype, "noteCalls").mockResolvedValue();
    const parent = await family.startParent();
    const listed = await family.sendChild(parent);
    const unlisted = await family.sendChild(parent);
    const calls = Array.from({ length: 9 }, (_, at) => family.callOf(Array(10_000).fill(listed), `full ${at}`));
    calls.push(family.callOf([listed], "a (partial 1)"), family.callOf([listed], "b (partial 1)"));
    calls.push(family.callOf(Array(9999).fill(listed), "a"));
    for (const [from, call] of calls.entries()) expect((await family.exchange(parent, from, call)).stored).toBe(true);
    const request = { receipt: parent.receipt, from: calls.length, step: family.callOf([listed, unlisted], "b") };
    expect(await family.parents.errorOf("POST", `/messages/${parent.ref}/steps`, request)).toMatch(/^409 .*100001 open children/);
    expect(await family.children.fates(listed, unlisted)).toEqual(["ready", "cancelled"]);
  });

  test("the ends of 1,100 children take several messages, and do not count as the job's records", async () => {
    await using family = await Family.create(new PayloadCluster(), 2);
    const parent = await family.startParent();
    const queue = new PicoClient({ url: family.children.node.url }).queue("children");
    const refs = await Promise.all(Array.from({ length: 1100 }, () => queue.send(1, { output: true })));
    await family.store(parent, family.callOf(refs));
    await queue.purge();
    await family.untilOpen(parent, 0);
    expect((await family.exchange(parent, 1101, { type: "step", name: "next" })).stored).toBe(true);
    expect(await family.parents.call("POST", `/messages/${parent.ref}/signals`, { name: "early" })).toEqual({ accepted: true });
  });

  test("large results that are there before their call come in several responses", async () => {
    await using family = await Family.create(new PayloadCluster(), 2);
    const parent = await family.startParent();
    const refs: string[] = [];
    while (refs.length < 5) {
      refs.push(await family.sendChild(parent));
      await family.finishChild("x".repeat(MIB - 2));
    }
    using collect = spyOn(Watchers.prototype, "collect");
    await family.store(parent, family.callOf(refs));
    await family.untilOpen(parent, 0);
    const responses = await Promise.all(collect.mock.results.map(({ value }) => value));
    expect(responses.map(({ ends }) => ends.length)).toEqual([4, 1]);
    expect((await family.parents.job(parent.ref)).children.succeeded).toBe(5);
  });

  test("an end does not read the earlier ones, even if the cache has lost the job's outline", async () => {
    await using family = await Family.create();
    await family.waiting(Array(10).fill({}));
    using _ = spyOn(StepSummaries.prototype, "of").mockImplementation(() => new StepSummary());
    using add = spyOn(CallTable.prototype, "add");
    for (let index = 0; index < 10; index++) await family.finishChild(index);
    // For an older worker, the receive itself would read the steps, to see whether any has failed.
    await family.parents.receiveOne({ waitMs: 20_000, stepsVersion: STEPS_VERSION });
    expect(add).toHaveBeenCalledTimes(10);
  });

  test("a queue that is full of parents says that their children cannot start in it", async () => {
    const cluster = new PayloadCluster();
    cluster.budgets = { ...cluster.budgets, queueSleepers: 1 };
    await using family = await Family.create(cluster);
    await family.waiting();
    expect((await family.parents.describe()).stalled).toContain("not even a child");
  });
});

test("an invalid call is refused, and neither it nor a call without children is stored", async () => {
  await using family = await Family.create();
  const parent = await family.startParent();
  const { ref, receipt } = parent;
  const child = await family.sendChild(parent);
  const cases = [
    [undefined, 'the value of the call "a"'],
    [{ queue: "missing", refs: [] }, 'there is no queue "missing"'],
    [{ queue: "children", refs: [ref] }, "is not a reference of the queue"],
    [{ queue: "children", refs: [`${refPrefixOf("children")}-0-0-0`] }, "only stands in for a reference"],
    [{ queue: "children", refs: Array(10_001).fill("a") }, "refs"],
    [{ queue: "children", refs: [child], queueId: 1 }, "queueId"],
    [{ queue: "children", refs: [child], indexes: [0, 2] }, "2 indexes for 1 references"],
    [{ queue: "children", refs: [child], parent: child }, "pass the job's first reference"],
  ];
  for (const [value, text] of cases) {
    const request = { receipt, from: 0, step: { type: "call", name: "a", value } };
    const error = await family.parents.errorOf("POST", `/messages/${ref}/steps`, request);
    expect([error.slice(0, 3), error]).toEqual(["400", expect.stringContaining(text)]);
    const { responses } = await family.parents.call("POST", "/steps", {
      requests: [
        { ref, ...request },
        { ref, receipt, from: 0 },
      ],
    });
    expect(responses.map(({ status }) => status)).toEqual(["alone", "running"]);
  }
  expect(await family.exchange(parent, 0, family.callOf([]))).toMatchObject({ status: "running", stored: false, next: 0 });
});

test("after its lease, a worker can store a call but not a later round", async () => {
  await using family = await Family.create();
  const parent = await family.startParent();
  const refs = [await family.sendChild(parent)];
  await family.parents.settle({ release: [parent.receipt] });
  expect(await family.exchange(parent, 0, family.callOf(refs))).toMatchObject({ status: "stale", stored: true });
  expect(await family.exchange(parent, 1, family.callOf(refs, "work (redriven 1)"))).toMatchObject({ stored: false });
});

test("a stored call does not reach another queue that has got its id after a restore", async () => {
  await using family = await Family.create();
  const { metadata } = family.parents.node.core;
  const queueId = metadata.view.streamByName("queue children").streamId;
  const ask = (queue: string) => askCalledQueue(metadata, { queue, queueId }, async () => ({ result: "reached" }), []);
  expect([await ask("children"), await ask("forgotten")]).toEqual(["reached", null]);
});

test("a call needs the rights to send to its queue and to read all results there", async () => {
  await using node = await MemoryNode.start({ auth: AUTH });
  const client = new PicoClient({ url: node.pico, token: ROOT });
  for (const name of ["jobs", "children"]) await client.queue(name).create({ leaseMs: 600_000 });
  await client.queue("jobs").send(1);
  const child = await client.queue("children").send(1, { output: true });
  const [{ ref, receipt }] = await client.queue("jobs").receive();
  const statusOf = async (ops: string[], streams: object[]): Promise<number> => {
    const token = await issue(node, { audiences: ["pico"], ops, streams: [{ exact: "/jobs" }, ...streams] });
    const body = JSON.stringify({ receipt, from: 0, step: { type: "call", name: "a", value: { queue: "children", refs: [child] } } });
    const url = `${node.pico}/_sys/queues/jobs/messages/${ref}/steps`;
    return (await fetch(url, { method: "POST", headers: { authorization: `Bearer ${token}` }, body })).status;
  };
  const source = { exact: "/children" };
  const outputs = { prefix: "/children/output/" };
  const oneOutput = { exact: await client.queue("children").job(child).outputStream() };
  expect(await statusOf(["read"], [source, outputs])).toBe(403);
  for (const streams of [[source], [outputs], [source, oneOutput]]) expect(await statusOf(["read", "append"], streams)).toBe(403);
  expect(await statusOf(["read", "append"], [source, outputs])).toBe(200);
});

test("the CLI counts children, and lists them only if it is asked to", async () => {
  await using family = await Family.create();
  const parent = await family.waiting([{}, {}, {}]);
  await family.finishChild(7);
  await family.untilOpen(parent, 2);
  const run = async (...words: string[]): Promise<FakeProcess> => {
    const command = new FakeProcess({ environment: { PICO_ENDPOINT: family.parents.node.url } });
    await runProgram(["queue", ...words], command);
    return command;
  };
  const counts = { succeeded: 1, dead: 0, removed: 0, open: 2 };
  const columns = (await run("steps", "jobs", parent.ref)).outputText.split("\t");
  expect(columns.slice(1)).toEqual(["call", "work", "-", `${JSON.stringify({ queue: "children", ...counts })}\n`]);
  const lines = (await run("steps", "jobs", parent.ref, "--children", "--json")).outputText.trim().split("\n");
  expect(lines.map((line) => JSON.parse(line).value)).toMatchObject([{ refs: parent.refs }, { index: 0, end: { value: 7 } }]);
  expect((await run("job", "jobs", parent.ref)).errorText).toContain('its call "work": 1 succeeded, 0 dead, 0 removed, 2 open');
  expect(JSON.parse((await run("job", "jobs", parent.ref, "--json")).outputText)).toMatchObject({ call: "work", children: counts });
  expect((await run("job", "children", parent.refs[1])).errorText).toContain(`a child of ${parent.ref}`);
});
