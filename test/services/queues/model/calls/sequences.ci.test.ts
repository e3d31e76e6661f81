/** A sample of the table in `endings.ts`, all of which `run.ts` has. Planted faults show that the model would notice them. */
import { expect, test } from "bun:test";
import { Jobs } from "../../../../../src/services/queues/jobs/jobs.ts";
import { ChildCanceller } from "../../../../../src/services/queues/workflows/children/child-canceller.ts";
import { ParentScan } from "../../../../../src/services/queues/workflows/children/parent-scan.ts";
import { patchMethod } from "../../../../simulation/variants/patch-method.ts";
import { formatFailure, runSteps } from "../search.ts";
import { call, FAMILY_ENDINGS, onChild, onParent, SLEEP, START, sendChild, WITH_CALLS } from "./endings.ts";

const CALL = [...START, sendChild("c"), call("c")];

/** Every third ending, each with another crash. */
const SAMPLE = FAMILY_ENDINGS.flatMap((each, index) => (index % 3 === 0 ? each[index % each.length] : []));

const SEQUENCES = {
  ...Object.fromEntries(SAMPLE.map(({ name, steps }) => [name, steps])),
  "a parent that is cancelled during its sends cancels its children": [...START, sendChild("c"), ...onParent("cancel"), call("c")],
  "a running child whose record is gone is left to its worker": [...CALL, ...onChild("receive", "trim"), ...onParent("cancel")],
  "a child waits until its dead parent is redriven": [
    ...CALL,
    ...onParent("reject"),
    ...onChild("receive", "crash", "receive"),
    ...onParent("redrive"),
    ...onChild("receive", "result"),
  ],
  "a dead parent loses its children when a newer job takes its id": [
    { do: "send", name: "p", id: "order", output: true, attemptsMax: 1 },
    { do: "receive" },
    sendChild("c", { id: "ship" }),
    call("c"),
    ...onParent("reject"),
    { do: "send", name: "newer", id: "order" },
    { do: "receive" },
    sendChild("successor", { id: "ship", parent: "newer" }),
    ...onChild("receive"),
  ],
  "a dead child loses its own children": [
    ...CALL,
    ...onChild("receive"),
    sendChild("grandchild", { parent: "c" }),
    { ...call("grandchild"), queue: "children", job: "c" },
    ...onChild("reject"),
    ...onParent("cancel"),
  ],
  "a child with a stranger's duplicate is spared": [
    ...START,
    sendChild("c", { id: "x" }),
    call("c"),
    sendChild("stranger", { id: "x", parent: undefined }),
    ...onParent("crash", "cancel"),
  ],
  "a child that no call lists in time keeps its id from the child of another parent": [
    ...START,
    sendChild("c", { id: "x" }),
    ...onParent("cancel"),
    { do: "send", name: "other parent" },
    sendChild("repeat", { id: "x", parent: "other parent" }),
    ...onChild("receive"),
  ],
  "a redriven child's result lasts as long as its parent": [
    ...CALL,
    ...onChild("receive", "reject"),
    ...onParent("reject"),
    ...onChild("redrive", "receive", "result", "ack"),
    ...onParent("weekend", "cancel", "weekend"),
  ],
  "a redriven stranger's result lasts as long as the parent of its duplicate": [
    ...START,
    sendChild("c", { id: "x", parent: undefined }),
    sendChild("duplicate", { id: "x" }),
    call("duplicate"),
    ...onChild("receive", "reject"),
    ...onParent("reject"),
    ...onChild("redrive", "receive", "result", "ack"),
    ...onParent("weekend", "cancel", "weekend"),
  ],
  "a dead parent gets its child's result after a crash": [...CALL, ...onParent("reject", "crash"), ...onChild("receive", "result")],
};

test.each(Object.entries(SEQUENCES))("%s", async (_name, steps) => {
  const failure = await runSteps(WITH_CALLS, steps);
  expect(failure && formatFailure(failure)).toBeNull();
});

test("a moved parent that runs without its record still shows its children", async () => {
  const steps = [...CALL, ...onParent("reject", "redrive", "receive"), { do: "trim", job: "p#2" }];
  const failure = await runSteps({ ...WITH_CALLS, letters: "trims" }, steps);
  expect(failure && formatFailure(failure)).toBeNull();
});

const forgetParents = () => patchMethod(ParentScan.prototype, "request", () => () => {});
const cancelNoChild = () => patchMethod(ChildCanceller.prototype, "cancel", () => async () => {});
const ignoreHeader = () =>
  patchMethod(
    Jobs.prototype,
    "cancelIf",
    (cancelIf) =>
      function (origin, _isWanted, effects) {
        return cancelIf.call(this, origin, () => true, effects);
      },
  );

const DUPLICATE = [...START, sendChild("original", { id: "x", parent: undefined }), sendChild("c", { id: "x" }), call("c")];

test.each([
  [
    "forgets its parents in a crash",
    forgetParents,
    [...CALL, SLEEP, ...onChild("crash", "cancel")],
    "a parent never waits for a child that has ended",
  ],
  ["cancels no children", cancelNoChild, [...CALL, ...onParent("ack")], "a parent's end cancels its unfinished children"],
  ["cancels the original of any duplicate", ignoreHeader, [...DUPLICATE, ...onParent("cancel")], "a parent cancels only its own children"],
])("the model notices if a queue %s", async (_name, install, steps, law) => {
  const uninstall = install();
  const failure = await runSteps(WITH_CALLS, steps).finally(uninstall);
  expect(failure?.law).toBe(law);
});

test.each(["redrive", "moveBack"])("a parent cancels a child that has left a dead-letter queue beside a plain job: %s", async (kind) => {
  const family = [...START, sendChild("c", { queue: "jobs" }), { ...call("c"), to: "jobs" }, SLEEP];
  const deaths = [{ do: "send", name: "plain" }, { do: "receive" }, { do: "reject", job: "plain" }, { do: "reject", job: "c" }];
  const steps = [...family, ...deaths, { do: kind }, ...onParent("cancel")];
  expect(await runSteps({ ...WITH_CALLS, letters: "policy" }, steps)).toBeNull();
});
