/** Reruns of parents and of children. */
import { expect, test } from "bun:test";
import { eventually } from "../../../support/eventually.ts";
import { HOUR_MS } from "../../payloads/payload-cluster.ts";
import { Family } from "../workflows/children/family.ts";
import { kill, recordsOf, rerun, step } from "./dead-jobs.ts";

test("a kept call keeps the ends that came later, and the running children of a later call are cancelled", async () => {
  await using family = await Family.create();
  const { parents, children } = family;
  const parent = await family.calling();
  await family.store(parent, step("from"));
  const later = await family.sendChild(parent);
  await family.store(parent, family.callOf([later], "later"));
  await family.finishChild(1);
  await kill(parents, parent);
  await family.untilOpen(parent, 1);
  expect(await recordsOf(parents, await rerun(parents, parent.ref, { from: "from" }))).toEqual(["call work", "ended work"]);
  await eventually(async () => (await children.job(later)).outcome === "cancelled");
});

test("the result of a rerun child is kept for a dead parent beyond the expiry of outputs", async () => {
  await using family = await Family.create();
  const { parents, children, cluster } = family;
  await children.call("PATCH", "", { outputTtlMs: 300_000 });
  const parent = await family.calling();
  await kill(children, await children.receiveOne());
  await family.untilOpen(parent, 0);
  await kill(parents, parent);
  await rerun(children, parent.refs[0], { body: "fixed" });
  await family.finishChild(7);
  for (let round = 0; round < 6; round++) {
    await cluster.skip(HOUR_MS);
    await cluster.clock.advance(11_000);
  }
  expect((await children.call("GET", `/messages/${parent.refs[0]}/output`)).end).toEqual({ type: "result", value: 7 });
});

test("a rerun child ends with its parent, unless another parent shares it", async () => {
  await using family = await Family.create();
  const { parents, children } = family;
  const parent = await family.calling([{ id: "shared" }, {}]);
  await family.calling([{ id: "shared" }]);
  for (const child of await children.receive()) await kill(children, child);
  const shared = await rerun(children, parent.refs[0]);
  const own = await rerun(children, parent.refs[1]);
  await family.cluster.clock.advance(100);
  await parents.cancel(parent.ref);
  await family.untilCleaned(1);
  expect(await children.fates(shared, own)).toEqual(["ready", "cancelled"]);
});

test("a redrive with descendants reaches the replacement of a child, on another node", async () => {
  await using family = await Family.create(undefined, 2);
  const { parents, children } = family;
  const parent = await family.calling();
  await kill(children, await children.receiveOne());
  await family.untilOpen(parent, 0);
  await kill(parents, parent);
  const replacement = await rerun(children, parent.refs[0]);
  await kill(children, await children.receiveOne());
  expect(await parents.call("POST", `/messages/${parent.ref}/redrive`)).toEqual({ redriven: 2, skipped: [] });
  expect(await children.refsReceived()).toEqual([replacement]);
});
