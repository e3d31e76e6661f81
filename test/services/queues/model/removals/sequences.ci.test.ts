/** Each way in which a request has started a job that it ends, or has undone a redrive. `run.ts --with removals` looks for others. */
import { describe, expect, test } from "bun:test";
import { formatFailure, runSteps } from "../search.ts";

const ONE_SLOT = { concurrencyMax: 1 };

const send = (name, options = {}) => ({ do: "send", name, ...options });
const call = (job, to, ...children) => ({ do: "call", job, to, children: children.map((name) => (name.name ? name : { name })) });
const on = (job, ...kinds) => kinds.map((kind) => ({ do: kind, job }));

/** "c1" runs, and the others wait for its slot. Each has a call of its own. */
const MANY_CALLS = [send("p"), ...["c1", "c2", "c3", "c4"].map((name) => call("p", "children", name))];
/** The running child is of the parent whose end comes first. */
const TWO_PARENTS = [
  send("p"),
  call("p", "children", "c1"),
  send("q", { hasOutput: false }),
  call("q", "children", "c2"),
  call("q", "children", "c3"),
];
const DEAD_CHILD = [send("p"), call("p", "children", "c"), ...on("c", "reject")];

async function check(limits, steps) {
  const failure = await runSteps({ limits }, steps);
  expect(failure && formatFailure(failure)).toBeNull();
}

describe("no job starts that is ended by", () => {
  test.each([
    ["the cancel of a parent with many calls", { children: ONE_SLOT }, [...MANY_CALLS, ...on("p", "cancel")]],
    [
      "the cancel of a parent whose children share a key",
      { children: { ordered: true } },
      [
        send("p"),
        call("p", "children", { name: "c1", key: "a", isDelayed: true }),
        call("p", "children", { name: "c2", key: "a" }),
        ...on("p", "cancel"),
      ],
    ],
    ["the success of a parent that has its children's slot", { jobs: ONE_SLOT }, [send("p"), call("p", "jobs", "c"), ...on("p", "ack")]],
    [
      "the success of a parent whose redriven child waits for its slot",
      { jobs: ONE_SLOT },
      [send("p"), call("p", "jobs", "c"), ...on("p", "sleep"), ...on("c", "reject", "runNow"), ...on("p", "ack")],
    ],
    [
      "a cancel that reaches a grandchild through another queue",
      { jobs: { concurrencyMax: 2 } },
      [send("p"), call("p", "jobs", "c1"), call("p", "children", "c2"), call("c2", "jobs", "g"), ...on("p", "cancel")],
    ],
    ["a purge of several parents", { children: ONE_SLOT }, [...TWO_PARENTS, { do: "purge" }]],
    [
      "a purge of a parent and its grandchild",
      {},
      [send("p"), call("p", "children", "c"), call("c", "jobs", "g"), ...on("c", "sleep"), { do: "purge" }],
    ],
    ["a purge of dead parents", { children: ONE_SLOT }, [...TWO_PARENTS, ...on("p", "reject"), ...on("q", "reject"), { do: "purgeDead" }]],
    ["the delete of a queue of parents", { children: ONE_SLOT }, [...TWO_PARENTS, ...on("q", "reject"), { do: "delete" }]],
    [
      "the delete of a queue that runs a redriven job",
      { jobs: ONE_SLOT },
      [send("a"), ...on("a", "reject", "runNow"), send("b"), { do: "delete" }],
    ],
    [
      "a cancel by filter",
      { jobs: ONE_SLOT },
      [send("a", { isMarked: true }), send("b", { isMarked: true }), send("other"), { do: "cancelMarked", isSlowFor: "b" }],
    ],
    [
      "a cancel of the delayed jobs, which wakes a parent",
      {},
      [
        send("p", { isMarked: true }),
        call("p", "jobs", { name: "c", isDelayed: true, isMarked: true }),
        ...on("p", "sleep"),
        { do: "cancelMarked", state: "delayed", isSlowFor: "p" },
      ],
    ],
  ])("%s", (_name, limits, steps) => check(limits, steps));
});

const GRANDCHILDREN = [send("p"), call("p", "jobs", "c"), call("c", "children", "g1", "g2", "g3")];
const unlisted = (...values) => ({ ...call(...values), isUnlisted: true });
const CRASH = { isCleanupLate: true, thenCrashes: true };
/** "other" has the only slot, until it is acknowledged at the end. */
const behindOther = (...steps) => [send("other", { queue: "children" }), ...steps, ...on("other", "ack")];

describe("once a cancel is acknowledged, no descendant starts", () => {
  test.each([
    ["after a crash", [...MANY_CALLS, { do: "cancel", job: "p", ...CRASH }]],
    ["after a purge and a crash", [...TWO_PARENTS, { do: "purge", ...CRASH }]],
    ["after a crash, two generations down", [...GRANDCHILDREN, ...on("g1", "sleep"), { do: "cancel", job: "p", ...CRASH }]],
    ["after a crash that follows the delete of the parents' queue", [...TWO_PARENTS, { do: "delete", ...CRASH }]],
    ["if the queues were unloaded before", [...GRANDCHILDREN, { do: "unload" }, { do: "cancel", job: "p", isCleanupLate: true }]],
    ["if no call lists it", behindOther(send("p"), unlisted("p", "children", "c"), ...on("p", "cancel"))],
    ["if no call lists it, after a purge and a crash", behindOther(send("p"), unlisted("p", "children", "c"), { do: "purge", ...CRASH })],
    [
      "if no call lists it, and its parent is cancelled as a child",
      behindOther(send("p"), call("p", "jobs", "c"), unlisted("c", "children", "g"), ...on("p", "cancel")),
    ],
  ])("%s", (_name, steps) => check({ children: ONE_SLOT }, steps));
});

describe("a child that is redriven before the cleanup runs", () => {
  const late = { redrives: "singly", isCleanupLate: true };
  test.each([
    ["after the cancel of its parent", [...DEAD_CHILD, { do: "cancel", job: "p", ...late }]],
    ["after the success of its parent", [...DEAD_CHILD, { do: "ack", job: "p", ...late, redrives: "all" }]],
    ["after a purge of dead parents", [...DEAD_CHILD, ...on("p", "reject"), { do: "purgeDead", ...late }]],
    ["after the delete of its parent's queue", [...DEAD_CHILD, { do: "delete", keepSource: true, ...late }]],
    [
      "after the delete of its parent's queue and a crash",
      [...DEAD_CHILD, { do: "delete", ...late, thenCrashes: true, isRedriveFirst: true }],
    ],
    ["after a cancel and a crash", [...DEAD_CHILD, { do: "cancel", job: "p", ...late, thenCrashes: true }]],
    [
      "after the cancel of its grandparent",
      [send("p"), call("p", "children", "c"), call("c", "jobs", "g"), ...on("g", "reject"), { do: "cancel", job: "p", ...late }],
    ],
  ])("%s", (_name, steps) => check({}, steps));
});
