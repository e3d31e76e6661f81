/** Each rule of `job.next` in a short sequence, and a crash at each write of a take. `run.ts --with messages` looks for others. */
import { describe, expect, test } from "bun:test";
import { Offers } from "../../../../../src/services/queues/workflows/messages/offers.ts";
import { patchMethod } from "../../../../simulation/variants/patch-method.ts";
import { formatFailure, runSteps } from "../search.ts";
import { KEYS_WITH_ONE_HASH, LAWS } from "./rules.ts";
import { RIVAL_NAMES, WAIT_MS } from "./worker-steps.ts";

const ONE_NODE = { messages: {} };
/** The signal and the ending are then in different streams. */
const LARGE_STEPS = { ...ONE_NODE, hasLargeSteps: true };
const THREE_NODES = { ...LARGE_STEPS, failsOver: true };
/** Such a take has three writes, each with two edges. An edge after one write leaves the same as the edge before the next. */
const EDGES = [1, 3, 5];

const send = (name, options) => ({ do: "send", name, ...options });
const on = (job, ...kinds) => kinds.map((kind) => ({ do: kind, job }));
const take = (options) => ({ do: "take", job: "t", ...options });
const pass = (forMs) => ({ do: "pass", forMs });

const RECEIVE = { do: "receive" };
const RESTART = { do: "restart" };
const WAITS = [send("t"), RECEIVE, ...on("t", "begin")];
const SLEEPS = [...WAITS, ...on("t", "sleep")];
const HAS_OFFER = [...WAITS, send("m1"), send("m2"), ...on("t", "look")];
const TIMES_OUT = [...WAITS, send("m1"), ...on("t", "timeOut")];
const SLEEPS_ON = [RECEIVE, ...on("t", "sleep"), RECEIVE, ...on("t", "sleep"), RECEIVE, ...on("t", "sleep"), RECEIVE];

async function check(setUp, steps) {
  const failure = await runSteps(setUp, steps);
  expect(failure && formatFailure(failure)).toBeNull();
}

describe("a message reaches the job that waits for it", () => {
  test.each([
    ["while that listens", [...WAITS, send("m1"), take({ listens: true })]],
    ["while that sleeps, after a restart", [...SLEEPS, send("m1"), RESTART, RECEIVE]],
    ["if it comes just before the sleep", [...WAITS, send("m1"), ...on("t", "sleep"), RECEIVE]],
    [
      "if its delay ends while the queue is down",
      [...SLEEPS, send("m1", { delayMs: 5000 }), RECEIVE, pass(4950), RESTART, pass(200), RECEIVE],
    ],
    ["if it is unread when the time is up", TIMES_OUT],
    ["if its key is paused until after that", [...WAITS, { do: "pause" }, send("m1"), ...on("t", "timeOut"), { do: "resume" }, take()]],
    [
      "once the job before it is cancelled",
      [...SLEEPS, send("m1", { kind: "text" }), send("m2"), ...SLEEPS_ON, ...on("m1", "cancel"), RECEIVE],
    ],
    ["but its duplicate does not", [...WAITS, send("m1", { id: "x" }), take(), send("m2", { id: "x" }), send("m3"), take()]],
  ])("%s", (_name, steps) => check(ONE_NODE, steps));

  test("in a topic, if the jobs of its key are deferred", () =>
    check({ ...ONE_NODE, hasTopic: true, entriesPerKey: 1 }, [
      ...HAS_OFFER,
      send("m3"),
      send("m4"),
      RECEIVE,
      take(),
      ...on("t", "timeOut"),
    ]));

  test("through the outbox, with a crash of the relay", () => {
    const commit = (name, options) => ({ do: "sendThroughOutbox", name, id: "x", ...options });
    return check({ messages: { trim: false }, hasOutbox: true }, [...WAITS, commit("m1", { crashesIn: 2 }), take(), commit("m2")]);
  });
});

describe("a job holds up later messages, and then runs by itself", () => {
  test.each([
    ...["invalid", "text", "null", "large", "child"].map((kind) => [`if it is of the kind ${kind}`, { kind }]),
    ["if its delay outlasts the wait", { delayMs: 2 * WAIT_MS }],
  ])("%s", (_name, options) =>
    check(ONE_NODE, [...SLEEPS, send("m1", options), send("m2"), ...SLEEPS_ON, pass(WAIT_MS), RECEIVE, ...on("t", "timeOut")]),
  );

  test("if both it and the waiting job have been redriven", () => {
    const dies = (name) => [send(name), RECEIVE, ...on(name, "reject")];
    return check(ONE_NODE, [...dies("t"), ...dies("d"), ...on("t", "retry"), ...on("d", "retry"), RECEIVE, send("m1"), take()]);
  });

  test("if its key only has the same hash", () => {
    const [key, otherKey] = KEYS_WITH_ONE_HASH;
    return check(ONE_NODE, [send("t", { key }), RECEIVE, send("o", { key: otherKey }), send("m1", { key }), take()]);
  });
});

test.each(["retry", "rerun"])("a taker passes over an older job after its %s", (action) =>
  check(ONE_NODE, [send("d"), RECEIVE, ...on("d", "reject"), ...WAITS, ...on("d", action), send("m1"), take(), ...on("t", "converse")]),
);

describe("a message is taken once", () => {
  test.each([
    ["if the request is repeated", [...HAS_OFFER, take({ losesResponse: true, repeats: true })]],
    ["if the lease has ended since the offer", [...HAS_OFFER, ...on("t", "expire", "lateRequest"), RECEIVE, ...on("t", "lateRequest")]],
    ["or not at all, if it is cancelled after the offer", [...HAS_OFFER, ...on("m1", "cancel"), take()]],
    [
      "and in order, if a rerun forgets an earlier timeout",
      [...WAITS, ...on("t", "timeOut"), send("m1"), take(), ...on("t", "reject", "rerun"), send("m2")],
    ],
  ])("%s", (_name, steps) => check(ONE_NODE, steps));

  test.each(RIVAL_NAMES)("if its take meets a %s", async (rival) => {
    for (const turns of [0, 2]) await check(LARGE_STEPS, [...HAS_OFFER, { do: "race", job: "t", rival, turns }]);
  });
});

describe.each([
  ["succeeds", on("t", "succeed")],
  ["dies and is redriven", [...on("t", "reject"), RECEIVE]],
  ["dies and is rerun", on("t", "reject", "rerun")],
  ["dies and the queue is purged", [...on("t", "reject"), { do: "purge" }]],
  ["is cancelled", on("t", "cancel")],
  ["goes on, but the message is cancelled", on("m1", "cancel")],
])("after a crash during a take, its message is taken or runs if the taker %s", (_name, steps) => {
  test.each(EDGES)("at edge %d", (crashesIn) => check(LARGE_STEPS, [...HAS_OFFER, take({ crashesIn }), ...steps]));
});

describe("a message that the server takes without an offer is taken once", () => {
  const TAKES_ANY = { ...LARGE_STEPS, takesAny: true };
  const LOSES_RECEIVE = [...SLEEPS, send("m1"), send("m2"), { ...RECEIVE, crashesIn: 5 }];
  test.each([
    ["if the worker is about to sleep", [...WAITS, send("m1"), RECEIVE, ...on("t", "sleep"), RECEIVE]],
    ["if the taker dies without having seen it", [...WAITS, send("m1"), send("m2"), RECEIVE, ...on("t", "reject"), RECEIVE]],
    ["if the node crashes during the taker's delivery", [...LOSES_RECEIVE, ...on("t", "reject")]],
  ])("%s", (_name, steps) => check(TAKES_ANY, steps));
});

test("an erasure removes the messages of its key, and none of another with the same hash", () => {
  const [key, otherKey] = KEYS_WITH_ONE_HASH;
  const converses = (job, options) => [send(job, options), send(`${job}1`, options), RECEIVE, { do: "take", job }];
  return check(LARGE_STEPS, [...converses("t", { key }), ...on("t", "reject"), ...converses("o", { key: otherKey }), { do: "erase", key }]);
});

describe("in a cluster, with the steps on the first node and the queue on the second", () => {
  const APART = [...HAS_OFFER, { do: "transfer" }];

  test("a take outlasts a failover of the queue", () =>
    check(THREE_NODES, [...APART, take({ crashesIn: 3, staysDown: true }), ...on("t", "reject")]));

  test.each([1, 2])("a take outlasts a restore that takes node %d back", (rollsBack) =>
    check(THREE_NODES, [...APART, { do: "restore", rollsBack, during: [take()] }, RECEIVE, ...on("t", "reject")]),
  );
});

test("the model notices if a wait times out before an unread message", async () => {
  const uninstall = patchMethod(Offers.prototype, "holdsBackTimeout", () => async () => false);
  const failure = await runSteps(ONE_NODE, TIMES_OUT).finally(uninstall);
  expect(failure?.law).toBe(LAWS.timeout);
});
