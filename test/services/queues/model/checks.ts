/** Compares all that a queue shows with the model: its counts, its lists, each job's lookup, and what a job's followers see. */
import { checkFamily } from "./calls/steps.ts";
import { expectEqual, fail } from "./difference.ts";
import { hasId, isKept, lastCopyOf } from "./finished/kept.ts";
import { checkIds } from "./id-rules.ts";
import { checkSteps, checkWait } from "./job-steps.ts";
import { ENDS } from "./rules.ts";

const LISTED = ["ready", "leased", "delayed", "dead"];

export async function checkCounts(api, queue) {
  const description = await api.call("GET", "");
  const mayBeStalled = api.node.failingAppends !== null && queue.settings.finishedJobs !== null;
  if (!mayBeStalled) expectEqual("a queue is not stalled", queue.name, description.stalled, null);
  expectEqual("a fair queue has a small backlog in view", queue.name, description.outOfView, queue.settings.fair ? 0 : undefined);
  for (const state of LISTED) expectEqual(`the count of ${state}`, queue.name, description[state], queue.inState(state).length);
  for (const [total, count] of Object.entries(queue.shownTotals))
    expectEqual(`the total of ${total}`, queue.name, description[total], count);
}

export async function checkList(api, queue, state) {
  const listed = (await api.list(state)).map(({ ref }) => queue.jobs.find((job) => job.ref === ref)?.name ?? ref);
  const isForgotten = (job) => !listed.includes(job.name) && queue.mayHaveForgotten(job);
  const isRemembered = (job) => outcomeOf(queue, job) !== null && job.end !== "purged" && !isForgotten(job);
  const jobs = state === "done" ? queue.jobs.filter(isRemembered) : queue.inState(state);
  expectEqual(`the list of ${state}`, queue.name, listed.sort(), jobs.map(({ name }) => name).sort());
}

export async function checkLookup(api, queue, job) {
  const found = await api.call("GET", `/messages/${job.ref}`);
  const subject = `${job.name} in "${queue.name}"`;
  const state = queue.stateOf(job);
  const ended = lastCopyOf(queue, job);
  const kept = isKept(queue, ended);
  const isShownAsKept = state === "done" && found.seq !== undefined && found.outcome !== "dead";
  // A queue that is created again takes the copies of its predecessor's jobs for new ones, and may find them by their first references.
  if (state === "done" && kept !== "maybe" && !queue.hasOldCopies)
    expectEqual("whether a job is kept", subject, isShownAsKept, kept === "yes");
  if (isShownAsKept) {
    const error = found.outcome === "succeeded" ? found.error : undefined;
    return expectEqual("the lookup of a kept job", subject, [found.outcome, found.body, error], [ended.end, job.origin.body, undefined]);
  }
  if (found.outcome === "dead") {
    const outcome = queue.mayHaveForgotten(job) ? null : outcomeOf(queue, job);
    const actual = [state, outcome, hasId(job), found.body ?? null, found.error];
    return expectEqual("a dead job with an id leaves only its ending", subject, actual, ["done", null, true, null, undefined]);
  }
  const outcome = !found.outcome && queue.mayHaveForgotten(job) ? null : outcomeOf(queue, job);
  expectEqual(`the lookup of a ${job.end ?? state} job`, subject, [found.state, found.outcome ?? null], [state, outcome]);
  if (state !== "done") expectEqual("a job's attempts", subject, found.attempts, job.attempts);
  if (state !== "done" && !job.record.isRemoved) expectEqual("a job keeps its body", subject, found.body, job.origin.body);
  if (state !== "done" && !job.record.isRemoved) expectEqual("a job shows its priority", subject, found.priority ?? 0, job.priority);
  // A queue that has never read the job knows nothing of it but its offset.
  const mayNotKnowOfLoss = job.end === "lost" && (job.deliveries.length === 0 || queue.mayHaveForgotten(job));
  if (!mayNotKnowOfLoss) expectEqual("whether a job shows as lost", subject, found.lost === true, job.end === "lost");
  if (!queue.hasOldCopies) expectEqual("where a job has moved", subject, found.movedTo, queue.movedCopyOf(job)?.ref);
  checkWait(queue, job, found);
  checkFamily(queue, job, found);
  const mayBeForgotten = outcome === null && queue.steps.ownerOf(job) === null;
  if (job.duplicateOf !== undefined && !mayBeForgotten)
    expectEqual("a duplicate's original", subject, found.duplicateOf, job.duplicateOf.ref);
}

/** What `result()` of the client gets. */
export async function checkWaiter(api, queue, job) {
  const { events, end } = await api.call("GET", `/messages/${job.ref}/output?from=0`);
  const followed = job.original ?? job;
  const reportCount = events.filter(({ type }) => type === "progress").length;
  if (reportCount < followed.reportCount && !followed.hasOutputExpired) {
    fail("a job keeps its reports", `${job.name} in "${queue.name}" has ${reportCount} of ${followed.reportCount}`);
  }
  if (hasLeftAsLetter(queue, followed) && end?.type === "dead") return;
  expectEqual(`the waiter of a ${job.end ?? job.state} job`, `${job.name} in "${queue.name}"`, end?.type ?? null, queue.endOfOutput(job));
}

/** What a page gets that reads the job's output stream, which does not involve the queue. */
export async function checkPage(api, queue, job) {
  const { status, body, headers } = await api.node.request("GET", job.followedAt);
  // A page also ends if its stream is deleted.
  if (status === 404 && queue.isDeleted) return;
  const subject = `${job.name} in "${queue.name}"`;
  const followed = job.original ?? job;
  if (followed.hasOutputExpired && !followed.isFollowedAgain)
    return expectEqual("the output of an ended job expires", subject, status, 404);
  expectEqual(`the output of a ${job.end ?? job.state} job stays`, subject, status, 200);
  const last = body.length === 0 ? null : JSON.parse(body.at(-1).body);
  const law = `the page of a ${queue.isDeleted ? "deleted queue's" : (job.end ?? job.state)} job`;
  const expected = queue.endOfOutput(job);
  const isClosed = headers.get("pico-closed") === "true";
  if (expected === null) {
    if (isClosed) fail(law, `${subject} has not ended, but its stream is closed with ${JSON.stringify(last)}`);
  } else if (followed.state === "dead" && !queue.isDeleted) {
    // Even a letter that is hidden may come back, so the stream must stay open.
    expectEqual(law, subject, last?.type, "dead");
  } else if (followed.end === "vanished" || followed.state === "dead") {
    // Its letter has gone with the stream or the queue.
    if (last?.type !== "dead") expectEqual(law, subject, last?.type, "removed");
  } else {
    expectEqual(law, subject, [last?.type, isClosed], [expected, true]);
    const hasOutcome = outcomeOf(queue, followed) !== null && !queue.mayHaveForgotten(followed);
    if (last.type === "removed" && hasOutcome) expectEqual(law, subject, last.outcome, outcomeOf(queue, followed));
  }
}

export async function checkEverything(api, queue) {
  // This comes first, because the other requests make the queue read its backlog.
  await checkIds(api, queue);
  await checkCounts(api, queue);
  await queue.world.observe();
  for (const job of queue.jobs) if (job.state === "dead" && job.letter === null) fail("a dead job has a letter", job.name);
  for (const job of queue.jobs) if (job.followedAt !== undefined) await checkPage(api, queue, job);
  for (const state of [...LISTED, "done"]) await checkList(api, queue, state);
  for (const job of queue.jobs) {
    await checkLookup(api, queue, job);
    await checkSteps(api, queue, job);
    if (job.hasOutput) await checkWaiter(api, queue, job);
  }
}

/** That the job has died is then still the last that its queue knows of it. */
function hasLeftAsLetter(queue, job) {
  return job.end === "vanished" || (job.state === "dead" && queue.stateOf(job) === "done");
}

function outcomeOf(queue, { end }) {
  return end === null || queue.settings.historyMax === 0 ? null : ENDS[end].outcome;
}
