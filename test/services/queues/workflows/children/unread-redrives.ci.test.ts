/** A redriven child has no entry while its queue has too many ready jobs to read ahead. The time of its redrive still decides its cancel. */
import { expect, setDefaultTimeout, spyOn, test } from "bun:test";
import { Intake } from "../../../../../src/services/queues/core/intake/intake.ts";
import { AbandonedChildren } from "../../../../../src/services/queues/workflows/ancestors/abandoned-children.ts";
import { ChildCanceller } from "../../../../../src/services/queues/workflows/children/child-canceller.ts";
import { Family } from "./family.ts";

setDefaultTimeout(60_000);

/** Stands for a long backlog. */
function stopReading(): Disposable {
  return spyOn(Intake.prototype, "fill").mockImplementation(async () => {});
}

test("a child that was redriven before a restart is cancelled with its parent after it", async () => {
  await using family = await Family.create();
  const parent = await family.waiting();
  await family.children.rejectAll();
  await family.children.dead();
  using _ = stopReading();
  await family.children.call("POST", "/redrive", {});
  await family.cluster.clock.advance(1000);
  await family.restart();
  const { cancel } = ChildCanceller.prototype;
  using _delay = spyOn(ChildCanceller.prototype, "cancel").mockImplementation(function (queueId, ref, refs, endedAtMs = 0) {
    // The clock of the test stands still, but a real cleanup comes a moment after the end.
    return cancel.call(this, queueId, ref, refs, endedAtMs - 1);
  });
  await family.parents.cancel(parent.ref);
  await family.untilCleaned();
  expect(await family.children.fates(...parent.refs)).toEqual(["cancelled"]);
});

test("of two redrives, only the one after the parent's end spares its child", async () => {
  await using family = await Family.create();
  const { children, cluster } = family;
  const parent = await family.calling([{}, {}]);
  const [first, second] = await children.receive({ max: 2 });
  using _ = stopReading();
  // Stands for redrives that have asked about the parent just before its end.
  using _asked = spyOn(AbandonedChildren.prototype, "check").mockImplementation(async (jobs) => jobs.map(() => false));
  async function redrive({ receipt }): Promise<void> {
    await children.settle({ reject: [{ receipt }] });
    expect(await children.call("POST", "/redrive", {})).toEqual({ redriven: 1 });
  }
  const secondRedrive = Promise.withResolvers<void>();
  const { cancel } = ChildCanceller.prototype;
  using _delay = spyOn(ChildCanceller.prototype, "cancel").mockImplementation(async function (...values) {
    await secondRedrive.promise;
    return cancel.apply(this, values);
  });

  await redrive(first);
  await cluster.clock.advance(100);
  await family.parents.cancel(parent.ref);
  await cluster.clock.advance(100);
  await redrive(second);
  secondRedrive.resolve();
  await family.untilCleaned();
  expect(await children.fates(first.ref, second.ref)).toEqual(["cancelled", "ready"]);
});
