/** A redrive of all dead letters skips the children whose parents have gone on without them. */
import { expect, spyOn, test } from "bun:test";
import { Intake } from "../../../../src/services/queues/core/intake/intake.ts";
import { PAGE_RECORDS } from "../../../../src/services/queues/dead-letters/reader.ts";
import { OffsetOverrides } from "../../../../src/services/queues/state/entries/offset-overrides.ts";
import { FailedCalls } from "../../../../src/services/queues/workflows/children/failed-calls.ts";
import { DEAD_LETTER_QUEUE_LABEL } from "../../../../src/wire/queue-settings.ts";
import { eventually } from "../../../support/eventually.ts";
import { HOUR_MS } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";
import { type Delivered, Family } from "../workflows/children/family.ts";
import { deadJob, kill, rerun, step } from "./dead-jobs.ts";

type Parent = Delivered & { readonly child: string };

/** Returns a leased parent whose child has died. */
async function withDeadChild(family: Family, options: object = {}): Promise<Parent> {
  const parent = await family.calling([options]);
  await kill(family.children, await family.children.receiveOne());
  await family.untilOpen(parent, 0);
  return { ...parent, child: parent.refs[0] };
}

async function refund(family: Family, parent: Parent): Promise<void> {
  await family.store(parent, step("refund"));
  await family.sleep(parent);
}

test.each([
  ["has stored a refund", refund],
  ["has succeeded", ({ parents }, { receipt }) => parents.settle({ ack: [receipt] })],
  ["has been cancelled", ({ parents }, { ref }) => parents.call("DELETE", `/messages/${ref}`)],
  ["has lost its queue", ({ parents }) => parents.fetch("DELETE", "")],
  ["is running, and may be storing a refund", async () => {}],
  ["has been rerun from the call", ({ parents }, parent) => kill(parents, parent).then(() => rerun(parents, parent.ref, { from: "work" }))],
])("a child stays dead if its parent %s, and still runs if it is retried alone", async (_, goOn) => {
  await using family = await Family.create();
  const parent = await withDeadChild(family);
  await goOn(family, parent);
  expect(await family.children.call("POST", "/abandoned", { refs: [parent.child] })).toEqual({ refs: [parent.child] });
  expect(await family.children.call("POST", "/redrive")).toEqual({ redriven: 0, skipped: 1 });
  expect(await family.children.fates(parent.child)).toEqual(["dead"]);
  await family.children.call("POST", `/messages/${parent.child}/retry`);
  expect(await family.children.fates(parent.child)).toEqual(["ready"]);
});

test("further questions about a parent's children read its steps again only once it has changed", async () => {
  await using family = await Family.create();
  const parent = await withDeadChild(family);
  const ask = async () => (await family.children.call("POST", "/abandoned", { refs: [parent.child] })).refs;
  using add = spyOn(FailedCalls.prototype, "add");
  expect([await ask(), await ask()]).toEqual([[parent.child], [parent.child]]);
  expect(add).toHaveBeenCalledTimes(2);
  await family.sleep(parent);
  expect(await ask()).toEqual([]);
  await family.parents.call("POST", `/messages/${parent.ref}/retry`);
  await refund(family, { ...parent, ...(await family.parents.receiveOne()) });
  expect(await ask()).toEqual([parent.child]);
});

test.each([
  ["no dead-letter queue", {}],
  ["a dead-letter queue", { deadLetters: "/failed", labels: { [DEAD_LETTER_QUEUE_LABEL]: "failed" } }],
])("with %s, the letters around a skipped child are redriven in their order, and counted once", async (_, settings) => {
  await using family = await Family.create(undefined, 2);
  const failed = new JobRequests(family.cluster, family.children.node, "failed");
  await failed.call("PUT", "", {});
  family.children = new JobRequests(family.cluster, failed.node, "ordered");
  await family.children.call("PUT", "", { leaseMs: HOUR_MS, ordered: true, ...settings });
  const before = await deadJob(family.children, [], { key: "k" });
  const refunded = await withDeadChild(family, { key: "k" });
  await family.store(refunded, step("refund"));
  const dead = await withDeadChild(family, { key: "k" });
  await kill(family.parents, dead);
  const after = await deadJob(family.children, [], { key: "k" });

  for (let repeat = 0; repeat < 2; repeat++)
    expect(await family.children.call("POST", "/redrive?id=a")).toEqual({ redriven: 3, skipped: 1 });
  expect(await family.children.call("GET", "")).toMatchObject({ dead: 1 });
  expect((await failed.call("GET", "")).ready).toBe("labels" in settings ? 1 : 0);
  for (const ref of [before.ref, dead.child, after.ref]) {
    const job = await family.children.receiveOne();
    expect(job.ref).toBe(ref);
    await family.children.settle({ ack: [job.receipt] });
  }
  expect(await family.children.receive()).toEqual([]);
  expect(await family.children.fates(refunded.child)).toEqual(["dead"]);
});

test.each([
  ["discarded", (queue, ref) => queue.call("DELETE", `/messages/${ref}`)],
  ["retried", (queue, ref) => queue.call("POST", `/messages/${ref}/retry`)],
  ["rerun", rerun],
])("a redrive that cannot pass a skipped child with more letters goes on once that is %s", async (_, take) => {
  await using family = await Family.create();
  const parent = await withDeadChild(family);
  await refund(family, parent);
  const later = [];
  for (let count = 0; count < 4; count++) later.push((await deadJob(family.children)).ref);
  using _limit = spyOn(OffsetOverrides.prototype, "isFull").mockImplementation(function (streamId) {
    return (this.of(streamId)?.size ?? 0) >= 2;
  });
  const ofRedrive = await family.children.errorOf("POST", "/redrive");
  expect(ofRedrive).toContain(`discard the skipped letter ${parent.child}, `);
  const ofRetry = await family.children.errorOf("POST", `/messages/${later[3]}/retry`);
  expect(ofRetry).toContain("redrive all dead letters, and discard those that the redrive skips");
  for (const error of [ofRedrive, ofRetry]) expect(error).not.toContain("or retry");
  await take(family.children, parent.child);
  expect(await family.children.call("POST", "/redrive")).toEqual({ redriven: 2 });
  expect(await family.children.fates(...later)).toEqual(["ready", "ready", "ready", "ready"]);
});

test("a letter after a skipped child waits for the earlier ones of its key that a look ahead has not reached", async () => {
  await using family = await Family.create();
  family.children = new JobRequests(family.cluster, family.children.node, "ordered");
  await family.children.call("PUT", "", { leaseMs: HOUR_MS, ordered: true });
  const first = await deadJob(family.children, [], { key: "k" });
  // These fill the first page of dead letters.
  for (let count = 0; count < PAGE_RECORDS; count++) await family.children.post();
  for (let jobs = await family.children.receive(); jobs.length > 0; jobs = await family.children.receive()) {
    await family.children.settle({ reject: jobs.map(({ receipt }) => ({ receipt, error: "bad" })) });
  }
  await refund(family, await withDeadChild(family));
  const last = await deadJob(family.children, [], { key: "k" });
  {
    using _ = spyOn(Intake.prototype, "lookAhead").mockResolvedValue(undefined);
    expect(await family.children.call("POST", "/redrive")).toEqual({ redriven: PAGE_RECORDS + 2, skipped: 1 });
  }
  const refs = [];
  for (let jobs = await family.children.receive(); jobs.length > 0; jobs = await family.children.receive())
    refs.push(...jobs.map(({ ref }) => ref));
  expect([refs.includes(first.ref), refs.includes(last.ref)]).toEqual([true, false]);
});

test("a grandchild stays dead once its grandparent has gone on without its dead parent", async () => {
  await using family = await Family.create();
  const grandchildren = new JobRequests(family.cluster, family.parents.node, "grandchildren");
  await grandchildren.call("PUT", "", { leaseMs: HOUR_MS });
  const younger = new Family(family.cluster, family.children, grandchildren);
  const grandparent = await family.calling();
  const parent = await family.children.receiveOne();
  const refs = [await younger.sendChild(parent)];
  await younger.store(parent, younger.callOf(refs));
  await kill(grandchildren, await grandchildren.receiveOne());
  await younger.untilOpen(parent, 0);
  await kill(family.children, parent);
  await family.untilOpen(grandparent, 0);
  await kill(family.parents, grandparent);
  expect(await grandchildren.call("POST", "/abandoned", { refs })).toEqual({ refs: [] });

  await family.parents.call("POST", `/messages/${grandparent.ref}/retry`);
  await refund(family, await family.parents.receiveOne());
  expect(await grandchildren.call("POST", "/redrive")).toEqual({ redriven: 0, skipped: 1 });
});

test("the replacement of a child stays dead if the parent has gone on without the original", async () => {
  await using family = await Family.create();
  const parent = await withDeadChild(family);
  await rerun(family.children, parent.child);
  await kill(family.children, await family.children.receiveOne());
  await refund(family, parent);
  await eventually(async () => (await family.children.call("GET", "")).dead === 1);
  expect(await family.children.call("POST", "/redrive")).toEqual({ redriven: 0, skipped: 1 });
});
