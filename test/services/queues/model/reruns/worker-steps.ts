/**
 * The steps of senders, workers and operators around a recovery. With `byRef`, a request names the job by an earlier reference: 0 for its
 * first, 1 for that of its first replacement, and so on.
 */

import { expectEqual, fail } from "../difference.ts";
import { receiveShared } from "../receive-steps.ts";
import { HOUR_MS, VERY_LONG_MS } from "../set-ups.ts";
import { listedNames, nameOf, openCalls, standingOf } from "./rules.ts";

const CHILDREN_END = "children end with their parent";

function chosenRef(job, { byRef }) {
  return job.replaced[byRef]?.ref ?? job.ref;
}

async function send(session, { name, queue = "jobs" }, parent = undefined) {
  const headers = parent === undefined ? [] : [{ name: "pico-parent", value: parent.firstRef }];
  const id = parent === undefined ? undefined : `${parent.firstRef} ${name} 0`;
  const { ref } = await session.api(queue).call("POST", "/messages", { body: name, key: name, id, headers, output: true });
  const isChild = parent !== undefined;
  session.jobs.push({
    name,
    queue,
    isChild,
    body: name,
    ref,
    firstRef: ref,
    refs: [ref],
    state: "ready",
    records: [],
    replaced: [],
    stored: [],
  });
  await session.pass(1);
  return ref;
}

/** With `isConcurrent`, the handler began this before it had got any result. */
async function store(session, job, record, { outer, isConcurrent } = {}) {
  const from = job.records.length;
  const marks = record.type === "elapsed" ? {} : { outer, seen: isConcurrent ? 0 : from };
  const request = { receipt: job.receipt, from, step: { ...record, ...marks } };
  const { stored, status } = await session.api(job.queue).call("POST", `/messages/${job.ref}/steps`, request);
  expectEqual("a worker can store a record", `${record.name} of ${job.name}`, { stored, status }, { stored: true, status: "running" });
  job.stored.push(`${record.type} ${record.name}`);
}

function settle(session, job, action, item) {
  return session.api(job.queue).call("POST", "/settle", { [action]: [item] });
}

function hasRecord({ records }, types, name) {
  return records.some((record) => types.includes(record.type) && record.name === name);
}

/** As in a handler, a name is used once, and nothing is stored within a step that has its value. */
function canBegin(job, { name, outer }) {
  return job.state === "leased" && !listedNames(job.records).includes(name) && !hasRecord(job, ["step"], outer);
}

/** Does what the clients do before they give a handler the death of a child: they look for a redrive, and wait for it in a new round. */
async function storeRound(session, job, name) {
  const parts = job.records.filter((record) => record.type === "call" && nameOf(record) === name);
  const { queue, refs } = parts[0].value;
  const redriven = [];
  for (const ref of refs) {
    const part = parts.findLast(({ value }) => value.refs.includes(ref));
    const isItsEnd = ({ type, name, value }) => type === "ended" && name === part.name && part.value.refs[value.index] === ref;
    if (job.records.find(isItsEnd).value.end.type !== "dead") continue;
    const [child] = session.childrenOf([{ type: "call", value: { refs: [ref] } }]);
    const { end } = await session.api(queue).call("GET", `/messages/${ref}/output?waitMs=0`);
    const heard = end?.type ?? "nothing";
    const expected =
      child.state === "done" ? (child.result === undefined ? "removed" : "result") : child.state === "dead" ? "dead" : "nothing";
    expectEqual("a parent hears of a child's rerun as of a redrive", `the end of ${child.name}`, heard, expected);
    if (heard === "nothing" || heard === "result") redriven.push(ref);
  }
  if (redriven.length === 0) return false;
  await store(session, job, { type: "call", name: `${name} (redriven ${parts.length})`, value: { queue, refs: redriven } });
  return true;
}

/** A call has an end for each child that has ended, and a result is that of the child's latest replacement. */
function checkEnds(session, job) {
  for (const call of job.records.filter(({ type }) => type === "call")) {
    for (const [index, ref] of call.value.refs.entries()) {
      const [child] = session.childrenOf([{ type: "call", value: { refs: [ref] } }]);
      const end = job.records.find(({ type, name, value }) => type === "ended" && name === call.name && value.index === index)?.value.end;
      if (end?.type === "result") expectEqual("a parent gets its child's result", child.name, end.value, child.result);
      if (end?.type === "removed" && child.state !== "done") fail("a parent gets its child's result", `${child.name} counts as removed`);
    }
  }
}

/** Returns the jobs whose calls list this one. After a rerun, that is so only for the calls that it has kept. */
function parentsOf(session, job) {
  return session.jobs.filter((each) => each.state !== "done" && session.childrenOf(each.records).includes(job));
}

/**
 * A redriven or rerun parent may have gone on without its children if it has a wait, or has begun something before it had any result.
 * `../calls/dead-parents.ts` has the exact rule.
 */
function mayWait(session, job) {
  const mayRace = ({ type, seen }, at) => type === "wait" || type === "sleep" || (seen === 0 && at > 0);
  const mayHaveGoneOn = ({ hasDied, records }) => hasDied && records.some(mayRace);
  return parentsOf(session, job).some((parent) => parent.state === "dead" || mayHaveGoneOn(parent) || mayWait(session, parent));
}

/** A job that has died may have been redriven since the death of its parent, and then starts. */
function mustWait(session, job) {
  return !job.hasDied && parentsOf(session, job).some((parent) => parent.state === "dead" || mustWait(session, parent));
}

export const WORKER_STEPS = {
  async send(session, _job, step) {
    await send(session, step);
  },

  /** Takes every job that is ready, unless it waits for a dead parent. */
  async receive(session, _job, { queue = "jobs" }) {
    const ready = new Set(session.jobs.filter((job) => job.queue === queue && job.state === "ready" && !mayWait(session, job)));
    for (let isEmpty = false; !isEmpty; ) {
      const { messages } = await session.api(queue).call("POST", "/receive", { max: 100, waitMs: ready.size > 0 ? 2000 : 0 });
      isEmpty = messages.length === 0;
      for (const { ref, receipt, body } of messages) {
        const job = session.jobs.find((each) => each.ref === ref);
        if (job === undefined) fail("there is either the dead job or its one replacement", `${ref} with the body "${body}" was delivered`);
        expectEqual("a rerun has the new body, or else the old one", job.name, body, job.body);
        if (mustWait(session, job)) fail("no child starts while its parent is dead", `${job.name} was delivered`);
        checkEnds(session, job);
        job.receipt = receipt;
        ready.delete(job);
      }
    }
    for (const { name } of ready) fail("a job that is ready runs, also after a rerun", `${name} was not delivered`);
  },

  /** Each run of a step has another value. One of `length` characters may be too large for the queue's state. */
  async step(session, job, step) {
    const value = `${step.name} of ${job.ref}`.padEnd(step.length ?? 0, ".");
    if (canBegin(job, step)) await store(session, job, { type: "step", name: step.name, value }, step);
  },

  /** `type` is "wait" or "sleep". */
  async begin(session, job, step) {
    if (canBegin(job, step)) await store(session, job, { type: step.type ?? "wait", name: step.name, ms: VERY_LONG_MS }, step);
  },

  async elapse(session, job, { name }) {
    const isOpen = hasRecord(job, ["wait", "sleep"], name) && !hasRecord(job, ["signal", "elapsed"], name);
    if (job.state === "leased" && isOpen) await store(session, job, { type: "elapsed", name });
  },

  async signal(session, job, step) {
    const { name } = step;
    if (hasRecord(job, ["signal", "elapsed", "step", "call"], name)) return;
    const path = `/messages/${chosenRef(job, step)}/signals`;
    const response = await session.api(job.queue).call("POST", path, { name, value: `${name} for ${job.ref}` });
    expectEqual("a signal follows the old reference", job.name, response, { accepted: true });
    job.stored.push(`signal ${name}`);
  },

  /** `children` are names. A call that runs again has new children, so it needs other names. */
  async call(session, job, step) {
    const { name, to = "children", children = [] } = step;
    if (!canBegin(job, step) || children.length === 0 || session.jobs.some((each) => children.includes(each.name))) return;
    const refs = [];
    for (const child of children) refs.push(await send(session, { name: child, queue: to }, job));
    await store(session, job, { type: "call", name, value: { queue: to, refs } }, step);
  },

  async lookForRedrives(session, job) {
    if (job.state !== "leased") return;
    const open = openCalls(job.records).map(nameOf);
    const names = new Set(job.records.filter(({ type }) => type === "call").map(nameOf));
    for (const name of names) {
      if (!open.includes(name) && standingOf(job.records, name) === "still needs" && (await storeRound(session, job, name))) return;
    }
  },

  async snooze(session, job) {
    if (job.state === "leased") await settle(session, job, "snooze", { receipt: job.receipt, delayMs: VERY_LONG_MS });
  },

  async reject(session, job) {
    if (job.state !== "leased") return;
    await settle(session, job, "reject", { receipt: job.receipt, error: "rejected" });
    job.hasDied = true;
    job.expected = { state: "dead", law: "a rejected job dies" };
  },

  async succeed(session, job) {
    if (job.state !== "leased") return;
    const api = session.api(job.queue);
    job.result = `result of ${job.ref}`;
    // Like a worker, it first sends the result with a receive.
    const results = [{ receipt: job.receipt, ref: job.ref, json: JSON.stringify(job.result) }];
    const { finished } = await receiveShared(session, [{ name: job.queue }], { max: 0, results });
    if (finished.length === 0) {
      await api.call("POST", `/messages/${job.ref}/output`, { receipt: job.receipt, result: job.result });
      await settle(session, job, "ack", job.receipt);
    }
    // A move ends the output of the earlier references.
    for (const { ref } of job.wasMoved ? [] : job.replaced) {
      const { end } = await api.call("GET", `/messages/${ref}/output?waitMs=0`);
      expectEqual("a result follows the old reference", job.name, [end?.type, end?.value], ["result", job.result]);
    }
    job.expected = { state: "done", law: "an acknowledged job ends" };
    session.expectCancelled(session.childrenOf(job.records), CHILDREN_END);
  },

  async cancel(session, job, step) {
    await session.api(job.queue).call("DELETE", `/messages/${chosenRef(job, step)}`);
    job.expected = { state: "done", law: "a cancel follows the old reference" };
    session.expectCancelled(session.childrenOf(job.records), CHILDREN_END);
  },

  /** A worker of a job that has been replaced stores a step and a result, and acknowledges it. The new job must not notice. */
  async lateWorker(session, job, { byRef = 0, name }) {
    if (job.replaced[byRef] === undefined) return;
    const { ref, receipt, recordCount } = job.replaced[byRef];
    for (const from of new Set([0, recordCount, job.records.length])) {
      const step = { type: "step", name, value: "late" };
      const response = await session.api(job.queue).call("POST", `/messages/${ref}/steps`, { receipt, from, step });
      expectEqual("a late worker of the old job is stale", job.name, response.status, "stale");
    }
    await session.api(job.queue).call("POST", `/messages/${ref}/output`, { receipt, result: "late" });
    await settle(session, job, "ack", receipt);
    const { end } = await session.api(job.queue).call("GET", `/messages/${job.ref}/output?waitMs=0`);
    if (end?.type === "result") fail("a late worker of the old job is stale", `${job.name} has its result`);
  },

  restart: (session, _job, { queue = "jobs" }) => session.restart(queue),
  unload: (session) => session.node.unload(),

  /** The ids of the jobs expire, and records are parked. Three nodes cannot skip that much, and no lease is meant to end. */
  async passHour(session) {
    if (session.setUp.failsOver || session.hasPassedHour) return;
    session.hasPassedHour = true;
    await session.pass(HOUR_MS);
  },
};
