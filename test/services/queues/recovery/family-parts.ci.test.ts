/** The redrive of a family in several requests. */
import { expect, spyOn, test } from "bun:test";
import { Records } from "../../../../src/services/queues/core/records.ts";
import { FamilyWalk } from "../../../../src/services/queues/recovery/family-walk.ts";
import { FailedCalls } from "../../../../src/services/queues/workflows/children/failed-calls.ts";
import { eventually } from "../../../support/eventually.ts";
import { JobRequests } from "../job-requests.ts";
import { type Delivered, Family } from "../workflows/children/family.ts";
import { kill, step } from "./dead-jobs.ts";

/** Makes each request look at so few jobs. */
function limitParts(jobsMax: number): Disposable {
  const { visit } = FamilyWalk.prototype;
  return spyOn(FamilyWalk.prototype, "visit").mockImplementation(function () {
    return visit.call(this, jobsMax);
  });
}

async function killAll(queue: JobRequests): Promise<void> {
  for (let jobs = await queue.receive(); jobs.length > 0; jobs = await queue.receive()) for (const job of jobs) await kill(queue, job);
}

async function deadFamily(family: Family, children: readonly object[], ...records: object[]): Promise<Delivered & { refs: string[] }> {
  const parent = await family.calling(children);
  await killAll(family.children);
  await family.untilOpen(parent, 0);
  for (const record of records) await family.store(parent, record);
  await kill(family.parents, parent);
  return parent;
}

/** Yields the response to each request. */
async function* parts({ parents }: Family, first: object) {
  for (let request = first; ; ) {
    const part = await parents.call("POST", "/family-redrive", request);
    yield { ...part, request };
    if (part.next === undefined) return;
    request = { cursor: part.next };
  }
}

test("each request redrives a part, and none takes a child that has died again, even if it is repeated or its node restarts", async () => {
  await using family = await Family.create();
  const parent = await deadFamily(family, [{}, {}, {}, {}, {}]);
  using _ = limitParts(3);
  const counts = [];
  for (let part = await family.parents.call("POST", "/family-redrive", { ref: parent.ref }); part.next !== undefined; ) {
    expect(await family.parents.fates(parent.ref)).toEqual(["dead"]);
    const request = { cursor: part.next };
    part = await family.parents.call("POST", "/family-redrive", request);
    counts.push(part.redriven);
    await family.cluster.clock.advance(10);
    await killAll(family.children);
    await family.restart();
    expect(await family.parents.call("POST", "/family-redrive", request)).toMatchObject({ redriven: 0, unchanged: part.redriven });
  }
  expect(counts).toEqual([2, 3, 1]);
  expect(await family.parents.fates(parent.ref)).toEqual(["ready"]);
});

test("a parent's steps are read only once, however many parts its children take", async () => {
  await using family = await Family.create();
  const parent = await family.startParent();
  const dead = [];
  for (const name of ["first", "second"]) {
    const refs = [];
    for (let index = 0; index < 10; index++) {
      refs.push(await family.sendChild(parent));
      if (index % 4 === 1) await family.finishChild("done");
      else {
        await killAll(family.children);
        dead.push(refs[index]);
      }
    }
    await family.store(parent, { ...family.callOf(refs, name), seen: 0 });
  }
  await family.untilOpen(parent, 0);
  await kill(family.parents, parent);
  using _ = limitParts(3);
  using add = spyOn(FailedCalls.prototype, "add");
  const responses = await Array.fromAsync(parts(family, { ref: parent.ref }));
  expect(add).toHaveBeenCalledTimes(2 + 20);
  expect(responses.map(({ redriven }) => redriven)).toEqual([0, 2, 3, 3, 3, 3, 1]);
  expect(await family.children.refsReceived()).toEqual(dead);
});

test("a redrive leaves the remaining children of a job that has gone on without them between two parts", async () => {
  await using family = await Family.create();
  const grandchildren = new JobRequests(family.cluster, family.parents.node, "grandchildren");
  await grandchildren.call("PUT", "", {});
  const younger = new Family(family.cluster, family.children, grandchildren);
  const root = await family.calling();
  const parent = await family.children.receiveOne();
  const refs = [await younger.sendChild(parent), await younger.sendChild(parent), await younger.sendChild(parent)];
  await younger.store(parent, younger.callOf(refs));
  await killAll(grandchildren);
  await younger.untilOpen(parent, 0);
  await kill(family.parents, root);
  using _ = limitParts(3);
  const { next } = await family.parents.call("POST", "/family-redrive", { ref: root.ref });
  await younger.store(parent, step("refund"));
  await Array.fromAsync(parts(family, { cursor: next }));
  expect(await grandchildren.fates(...refs)).toEqual(["ready", "dead", "dead"]);
});

test("a descendant in the queue of the letters is redriven before its parent in another queue", async () => {
  await using family = await Family.create();
  const younger = new Family(family.cluster, family.children, family.parents);
  const root = await family.calling();
  const parent = await family.children.receiveOne();
  const child = await younger.sendChild(parent);
  await younger.store(parent, younger.callOf([child]));
  await kill(family.parents, await family.parents.receiveOne());
  await younger.untilOpen(parent, 0);
  await kill(family.children, parent);
  await family.untilOpen(root, 0);
  await kill(family.parents, root);
  await Array.fromAsync(parts(family, {}));
  expect([await family.parents.fates(root.ref, child), await family.children.fates(parent.ref)]).toEqual([["dead", "ready"], ["ready"]]);
});

test("a parent that asks whether its children have been redriven causes no read of their dead letters", async () => {
  await using family = await Family.create();
  const parent = await deadFamily(family, [{}, {}]);
  await family.parents.call("POST", `/messages/${parent.ref}/redrive`);
  const endsOfChildren = () =>
    Promise.all(parent.refs.map(async (ref) => (await family.children.call("GET", `/messages/${ref}/output?waitMs=0`)).end?.type));
  using reads = spyOn(Records.prototype, "loadOne");
  expect(await endsOfChildren()).toEqual([undefined, undefined]);
  expect(reads).not.toHaveBeenCalled();
  await killAll(family.children);
  expect(await endsOfChildren()).toEqual(["dead", "dead"]);
});

test("a redrive stops once its job has been discarded", async () => {
  await using family = await Family.create();
  const parent = await deadFamily(family, [{}, {}]);
  const { next } = await family.parents.call("POST", "/family-redrive", { ref: parent.ref });
  await family.parents.call("DELETE", `/messages/${parent.ref}`);
  expect(await family.parents.call("POST", "/family-redrive", { cursor: next })).toMatchObject({ redriven: 0 });
  expect(await family.children.fates(...parent.refs)).toEqual(["dead", "dead"]);
});

test("the route for one request does all parts", async () => {
  await using family = await Family.create();
  const parent = await deadFamily(family, [{}, {}, {}, {}, {}]);
  using _ = limitParts(2);
  expect(await family.parents.call("POST", `/messages/${parent.ref}/redrive`)).toEqual({ redriven: 6, skipped: [] });
});

test.each([2, 100])(
  "without a job, the children of all dead letters are redriven in parts of %d, and the letters stay",
  async (jobsMax) => {
    await using family = await Family.create();
    const first = await deadFamily(family, [{}, {}]);
    const refunded = await deadFamily(family, [{}], step("refund"));
    const last = await deadFamily(family, [{}]);
    using _ = limitParts(jobsMax);
    const responses = await Array.fromAsync(parts(family, {}));
    expect(responses.reduce((sum, { redriven }) => sum + redriven, 0)).toBe(3);
    expect(responses.flatMap(({ skipped }) => skipped)).toEqual([{ queue: "jobs", ref: refunded.ref, call: "work", dead: 1 }]);
    expect(await family.children.fates(...first.refs, ...refunded.refs, ...last.refs)).toEqual(["ready", "ready", "dead", "ready"]);
    expect(await family.parents.fates(first.ref, refunded.ref, last.ref)).toEqual(["dead", "dead", "dead"]);
  },
);

test("the children of one key are redriven in the order of their deaths, whichever call lists them first", async () => {
  await using family = await Family.create();
  family.children = new JobRequests(family.cluster, family.parents.node, "ordered");
  await family.children.call("PUT", "", { ordered: true });
  const parent = await family.startParent();
  const refs = [await family.sendChild(parent, { key: "k" }), await family.sendChild(parent, { key: "k" })];
  await family.store(parent, { ...family.callOf([refs[1]], "second"), seen: 0 });
  await family.store(parent, { ...family.callOf([refs[0]], "first"), seen: 0 });
  await killAll(family.children);
  await eventually(async () => (await family.parents.job(parent.ref)).children.dead === 2);
  await kill(family.parents, parent);
  await family.parents.call("POST", `/messages/${parent.ref}/redrive`);
  expect(await family.children.refsReceived()).toEqual([refs[0]]);
});

test.each([
  [{ cursor: "nonsense" }, "the cursor"],
  [{ cursor: '{"root":null,"retries":7,"walk":null}' }, "the cursor"],
  [{ cursor: "{}", ref: "a" }, "send only the cursor"],
  [{ tag: "dead-1" }, "send both"],
])("the request %j is refused", async (request, message) => {
  await using family = await Family.create();
  expect(await family.parents.errorOf("POST", "/family-redrive", request)).toContain(message);
});
