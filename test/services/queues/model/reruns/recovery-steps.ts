/**
 * The two requests that recover a workflow, with their laws:
 *
 * - A rerun starts with exactly the records that `rules.ts` keeps. So it runs no kept step again, and uses no later value.
 * - A rerun from a failure needs `force` if it keeps earlier work, and forgets later work.
 * - A crash at any moment leaves either the dead job with all its records, or its one replacement. An acknowledged rerun is the latter.
 * - A redrive revives exactly the dead descendants that their parent has not gone on without, and a repeat after a crash does the rest.
 *
 * With `crashesIn`, a node crashes at that edge of its WAL. In a cluster, `crashesOwnerOf` names a stream of that node.
 * With `rollsBackOwnerOf`, a restore takes the owner of that stream back to before the request, but not the other nodes.
 */
import { expectEqual, fail } from "../difference.ts";
import { keptRecords, listedNames, nameOf, needsForce, recordsAfterRerun, standingOf } from "./rules.ts";

const ONE_OF_BOTH = "there is either the dead job or its one replacement";
const NEEDS_FORCE = "a rerun that may forget a compensation needs force";
const REVIVES_EXACTLY = "a redrive revives exactly the dead descendants that are still needed";

/** Returns the response, or null if it is unknown whether the request has had its effect. */
async function post(session, job, action, body, step) {
  const path = `/messages/${step.byFirstRef ? job.firstRef : job.ref}/${action}`;
  if (step.rollsBackOwnerOf !== undefined && session.setUp.failsOver) {
    await session.requestDuringBackup(job.queue, path, body, step);
    return null;
  }
  if (step.crashesIn === undefined) return session.request(job.queue, "POST", path, body);
  return session.requestWithCrash(job.queue, path, body, step);
}

function statusOfRerun(job, { from, edits }) {
  if (job.state !== "dead") return 409;
  if (from !== undefined && !listedNames(job.records).includes(from)) return 400;
  const hasStoredSteps = listedNames(job.records.filter(({ type }) => type !== "failed")).length > 0;
  return edits && from === undefined && hasStoredSteps ? 400 : 200;
}

/** Returns whether the preview asks for `force`. */
async function checkPreview(session, { name, queue, ref, records }, { from, edits }, expectedStatus) {
  const query = `?edit=${edits === true}${from === undefined ? "" : `&from=${from}`}`;
  const { status, body } = await session.request(queue, "GET", `/messages/${ref}/rerun${query}`);
  expectEqual("a preview is refused like its rerun", name, status, expectedStatus);
  if (status !== 200) return false;
  const kept = listedNames(keptRecords(records, from));
  // A step around a stored one has begun, even if it has no record.
  const begun = new Set([...listedNames(records), ...records.flatMap(({ outer }) => outer ?? [])]);
  const repeated = [...begun].filter((each) => !kept.includes(each));
  const shown = { kept: body.kept.map((step) => step.name), repeated: body.repeated.map((step) => step.name) };
  expectEqual("a preview lists what its rerun keeps and repeats", name, shown, { kept, repeated });
  const need = needsForce(records, from);
  if (need !== "open") expectEqual(NEEDS_FORCE, name, body.needsForce === true, need === "yes");
  return body.needsForce === true;
}

/** Returns the reference of the job's replacement, or null if the job is still dead. */
async function findReplacement(session, job) {
  const { state, outcome, duplicateOf } = await session.lookUp(job);
  if (state === "dead") return null;
  if (state !== "done" || duplicateOf === undefined) fail(ONE_OF_BOTH, `${job.name} is ${state}, and leads to no other job`);
  if (outcome !== undefined) expectEqual("a job that was rerun shows as cancelled", job.name, outcome, "cancelled");
  return duplicateOf;
}

function noteReplacement(session, job, ref, request) {
  const records = recordsAfterRerun(job.records, request.from);
  const keptChildren = session.childrenOf(records);
  const laterChildren = session.childrenOf(job.records).filter((child) => !keptChildren.includes(child));
  session.expectCancelled(laterChildren, "a rerun cancels the running children of later calls");
  // The others must outlast the cleanup of the old job.
  for (const child of keptChildren) child.awaitsCleanup = child.state !== "done";
  job.replaced.push({ ref: job.ref, receipt: job.receipt, recordCount: job.records.length, request });
  job.refs.push(ref);
  Object.assign(job, {
    ref,
    firstRef: ref,
    records,
    body: request.body ?? job.body,
    expected: { state: "alive", law: "an acknowledged rerun runs" },
  });
}

/** A replacement whose body or steps the backup lacks must not run. It is a dead letter that says so. */
async function allowForRestore(session, job, { body }) {
  job.replaced.at(-1).wasRestored = true;
  await session.api(job.queue).list("ready");
  await session.pass(1000);
  const { state, error } = await session.lookUp(job);
  if (state !== "dead" || !error.includes("restore")) return;
  Object.assign(job, { body, records: await session.readRecords(job), expected: { state: "dead" } });
}

/** Returns the jobs that a redrive `revives`, those about which the rule is `open`, and the calls that it `skips`. */
function planRedrive(session, root) {
  const plan = { revives: new Set(), open: new Set(), skips: [] };
  const visit = (job, into) => {
    if (job.state === "dead") into.add(job);
    for (const call of new Set(job.records.filter(({ type }) => type === "call").map(nameOf))) {
      const children = session.childrenOf(job.records, call).filter(({ state }) => state !== "done");
      const standing = standingOf(job.records, call);
      const dead = children.filter(({ state }) => state === "dead").length;
      if (standing !== "gone on") for (const child of children) visit(child, standing === "open" ? plan.open : into);
      else if (dead > 0 && into === plan.revives) plan.skips.push({ queue: job.queue, ref: job.ref, call, dead });
    }
  };
  if (root.state === "dead") visit(root, plan.revives);
  return plan;
}

async function findRevived(session) {
  const revived = [];
  for (const job of session.jobs) if (job.state === "dead" && (await session.lookUp(job)).state !== "dead") revived.push(job);
  return revived;
}

/** A parent that ran before its child would find it dead again, and a repeat could no longer reach the child through it. */
function checkOrder(session, revived, plan) {
  for (const parent of revived) {
    const left = session.childrenOf(parent.records).find((child) => plan.revives.has(child) && !revived.includes(child));
    if (left !== undefined) fail("a parent is redriven after its children", `${parent.name} runs, but ${left.name} is still dead`);
  }
}

export const RECOVERY_STEPS = {
  /** With `edits`, the new job gets another body. With `repeats`, a request that a crash has interrupted is sent again. */
  async rerun(session, job, step) {
    const unforced = { from: step.from, body: step.edits ? `${job.name}, edit ${job.replaced.length}` : undefined };
    const status = statusOfRerun(job, step);
    const force = await checkPreview(session, job, step, status);
    if (force) expectEqual(NEEDS_FORCE, job.name, (await post(session, job, "rerun", unforced, {})).status, 400);
    const request = { ...unforced, force };
    let response = await post(session, job, "rerun", request, step);
    if (response === null && step.repeats) response = await post(session, job, "rerun", request, {});
    if (response !== null && response.status !== status) {
      fail("the status of a rerun", `${job.name} got ${response.status} instead of ${status}: ${JSON.stringify(response.body)}`);
    }
    if (status !== 200) return;
    const ref = await findReplacement(session, job);
    if (response !== null) expectEqual("an acknowledged rerun runs", `the replacement of ${job.name}`, ref, response.body.ref ?? null);
    if (ref === null) return;
    const before = { body: job.body };
    noteReplacement(session, job, ref, request);
    if (step.rollsBackOwnerOf !== undefined) await allowForRestore(session, job, before);
    expectEqual("a rerun keeps what is above its step, and nothing later", job.name, await session.readRecords(job), job.records);
  },

  /** Sends an earlier rerun again, and then one that differs from it. */
  async repeatRerun(session, job, { byRef = 0 }) {
    if (job.replaced[byRef] === undefined || job.replaced[byRef].wasRestored) return;
    const { ref, request } = job.replaced[byRef];
    const repeat = (body) => session.request(job.queue, "POST", `/messages/${ref}/rerun`, body);
    const { status, body } = await repeat(request);
    const replacement = job.replaced[byRef + 1]?.ref ?? job.firstRef;
    // The request has lost its meaning once its job has been replaced in turn, but it must not start anything.
    if (replacement === job.firstRef)
      expectEqual("a repeated rerun returns the same job", job.name, [status, body.ref], [200, replacement]);
    for (const other of [{ body: "another body" }, { from: "another step" }]) {
      expectEqual("another rerun of the same job is refused", job.name, (await repeat({ ...request, ...other })).status, 409);
    }
  },

  async redrive(session, job, step) {
    const plan = planRedrive(session, job);
    let response = await post(session, job, "redrive", undefined, step);
    const isInterrupted = response === null;
    if (isInterrupted) {
      session.hasInterruptedRedrive = true;
      checkOrder(session, await findRevived(session), plan);
      response = await post(session, job, "redrive", undefined, {});
    }
    expectEqual("a redrive succeeds", JSON.stringify(response.body), response.status, 200);
    const revived = await findRevived(session);
    const namesOf = (jobs) => [...jobs].map(({ name }) => name).sort();
    expectEqual(REVIVES_EXACTLY, `of ${job.name}`, namesOf(revived.filter((each) => !plan.open.has(each))), namesOf(plan.revives));
    for (const each of revived) each.expected = { state: "alive", law: REVIVES_EXACTLY };
    if (isInterrupted) return;
    expectEqual("a redrive counts its jobs", job.name, response.body.redriven, revived.length);
    // The count comes from the parent's records, so it also has the children that have been redriven or discarded since.
    const isNamed = ({ dead, ...call }) =>
      response.body.skipped.some(({ dead: count, ...each }) => Bun.deepEquals(each, call) && count >= dead);
    const unnamed = plan.skips.filter((skip) => !isNamed(skip));
    expectEqual("a redrive names the calls that it skips", JSON.stringify(response.body.skipped), unnamed, []);
  },

  /** The plain redrive of one job leaves its children alone. */
  async retry(session, job) {
    if (job.state !== "dead") return;
    await session.api(job.queue).call("POST", `/messages/${job.ref}/retry`);
    job.expected = { state: "alive", law: "a retry redrives a dead job" };
  },
};
