/** The redrive of a dead job with its dead descendants. */
import { expect, spyOn, test } from "bun:test";
import { unavailable } from "../../../../src/lib/errors.ts";
import { QueueJobs } from "../../../../src/services/queues/service/job-service.ts";
import { DEAD_LETTER_QUEUE_LABEL } from "../../../../src/wire/queue-settings.ts";
import { eventually } from "../../../support/eventually.ts";
import { HOUR_MS, PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";
import { type Delivered, Family } from "../workflows/children/family.ts";

async function rejectAll(queue: JobRequests, ...refs: string[]): Promise<void> {
  await queue.rejectAll();
  for (const ref of refs) await eventually(async () => (await queue.job(ref)).deadAt !== undefined);
}

/** Lets all children of a leased parent die, stores these records, and lets the parent die. */
async function die(family: Family, parent: Delivered & { refs: string[] }, ...records: object[]): Promise<void> {
  await rejectAll(family.children, ...parent.refs);
  await family.untilOpen(parent, 0);
  for (const record of records) await family.store(parent, record);
  await family.parents.settle({ reject: [{ receipt: parent.receipt, error: "a child has died" }] });
  await rejectAll(family.parents, parent.ref);
}

const redrive = ({ parents }: Family, ref: string) => parents.call("POST", `/messages/${ref}/redrive`);

test("a dead parent is redriven with its dead children, and a repeat changes nothing", async () => {
  await using family = await Family.create();
  const parent = await family.calling([{}, {}, {}]);
  await family.finishChild(1);
  await die(family, { ...parent, refs: parent.refs.slice(1) });
  expect(await redrive(family, parent.ref)).toEqual({ redriven: 3, skipped: [] });
  expect(await family.children.fates(...parent.refs)).toEqual(["succeeded", "ready", "ready"]);
  expect(await family.parents.fates(parent.ref)).toEqual(["ready"]);
  expect(await redrive(family, parent.ref)).toEqual({ redriven: 0, skipped: [] });
});

test("children stay dead if their parent has stored a step after their death", async () => {
  await using family = await Family.create();
  const parent = await family.calling([{}, {}]);
  await die(family, parent, { type: "step", name: "refund" });
  const skipped = [{ queue: family.parents.name, ref: parent.ref, call: "work", dead: 2 }];
  expect(await redrive(family, parent.ref)).toEqual({ redriven: 1, skipped });
  expect(await family.children.fates(...parent.refs)).toEqual(["dead", "dead"]);
});

test("the list of a job's calls says by the same rule whether it can still take a child's result", async () => {
  await using family = await Family.create();
  const parent = await family.calling([{}, {}]);
  const callsOf = async (child: string) => (await family.parents.call("GET", `/messages/${parent.ref}/calls?child=${child}`)).calls;
  await family.finishChild(1);
  await family.untilOpen(parent, 1);
  expect(await callsOf(parent.refs[0])).toEqual([]);
  expect(await callsOf(parent.refs[1])).toEqual([{ name: "work", failed: false, final: false }]);
  await rejectAll(family.children, parent.refs[1]);
  await family.untilOpen(parent, 0);
  await family.store(parent, { type: "step", name: "sibling", seen: 0, used: 0 });
  expect(await callsOf(parent.refs[1])).toEqual([{ name: "work", failed: true, final: false }]);
  await family.store(parent, { type: "step", name: "refund" });
  expect(await callsOf(parent.refs[1])).toEqual([{ name: "work", failed: true, final: true }]);
});

test("a child that is listed twice under one id is redriven once", async () => {
  await using family = await Family.create();
  const parent = await family.calling([{ id: "same" }, { id: "same" }]);
  await die(family, { ...parent, refs: parent.refs.slice(0, 1) });
  expect(await redrive(family, parent.ref)).toEqual({ redriven: 2, skipped: [] });
  expect(await family.children.refsReceived()).toEqual(parent.refs.slice(0, 1));
});

test("an interrupted redrive leaves the parent dead, says that it has had an effect, and is finished by a repeat", async () => {
  await using family = await Family.create();
  const parent = await family.calling([{}, {}]);
  await die(family, parent);
  const { retryIf } = QueueJobs.prototype;
  const retries = spyOn(QueueJobs.prototype, "retryIf").mockImplementation(function (ref, tag) {
    return ref === parent.refs[1] ? Promise.reject(unavailable("the queue is moving")) : retryIf.call(this, ref, tag);
  });
  const error = await family.parents.errorOf("POST", `/messages/${parent.ref}/redrive`).finally(() => retries.mockRestore());
  expect(error).toContain("may have taken effect");
  expect([await family.parents.fates(parent.ref), await family.children.fates(...parent.refs)]).toEqual([["dead"], ["ready", "dead"]]);
  expect(await redrive(family, parent.ref)).toEqual({ redriven: 2, skipped: [] });
});

test.each([
  ["two children", "other", ["k", "k"]],
  ["a child and its parent", "k", ["k"]],
])("an ordered dead-letter queue delivers no dead letter during the redrive, if %s have one key", async (_, parentKey, childKeys) => {
  const cluster = new PayloadCluster();
  const node = await cluster.start();
  const [failed, parents, children] = ["failed", "jobs", "children"].map((name) => new JobRequests(cluster, node, name));
  await using family = new Family(cluster, parents, children);
  await failed.call("PUT", "", { leaseMs: HOUR_MS, ordered: true });
  const settings = { leaseMs: HOUR_MS, deadLetters: "/failed", labels: { [DEAD_LETTER_QUEUE_LABEL]: "failed" } };
  for (const queue of [parents, children]) await queue.call("PUT", "", settings);
  await parents.post({ key: parentKey });
  const parent = await parents.receiveOne();
  const refs = [];
  for (const key of childKeys) refs.push(await family.sendChild(parent, { key }));
  await family.store(parent, family.callOf(refs));
  await die(family, { ...parent, refs });
  // The first dead letter of each key waits for its next attempt, and blocks the others.
  await failed.settle({ retry: (await failed.receive()).map(({ receipt }) => ({ receipt, delayMs: HOUR_MS })) });

  const delivered = [];
  const { retryIf } = QueueJobs.prototype;
  const spy = spyOn(QueueJobs.prototype, "retryIf").mockImplementation(async function (...values) {
    const change = await retryIf.apply(this, values);
    delivered.push(...(await failed.receive()));
    return change;
  });
  const { redriven } = await redrive(family, parent.ref).finally(() => spy.mockRestore());
  expect({ redriven, delivered }).toEqual({ redriven: refs.length + 1, delivered: [] });
});
