/** What an operator can do to a conversation: cancel, purge, redrive, rerun, pause and erase. */
import { expectEqual, fail } from "../difference.ts";
import { LONG_MS } from "../set-ups.ts";
import { endDelivery, LAWS, lineOf, openWaitOf } from "./rules.ts";

/** Time for a dead letter to be stored. */
const LETTER_MS = 300;
const ERASURE_PAUSE_MS = 1000;
const ERASURE_MS_MAX = 120_000;

function remove(model, job, ...outcomes) {
  job.holdsKey = job.state === "leased";
  endDelivery(job);
  model.end(job, ...outcomes);
}

/** A message that may have been taken ends either way, and its outcome says which. */
async function removeUnlessTaken({ api, model }, job, outcome) {
  const taker = job.mayBeTakenBy;
  if (taker !== undefined && (await api.call("GET", `/messages/${job.ref}`)).outcome === "taken") model.noteTaken(job, taker);
  else remove(model, job, outcome);
}

/** `response` is null if the cancel had to be repeated. */
export async function noteCancel(session, job, response) {
  const wasDone = job.state === "done";
  if (!wasDone) await removeUnlessTaken(session, job, "cancelled");
  const isChanged = !wasDone && job.takenBy === undefined;
  // The cancel of a job that has ended frees its id too.
  if (!isChanged) job.isIdUnclear = true;
  if (response !== null) expectEqual(LAWS.removed, `whether the cancel has changed ${job.name}`, response.changed, isChanged);
}

export async function notePurge(session) {
  session.isFlooded = false;
  // A purge also frees the ids of jobs that have ended.
  for (const job of session.model.jobs) job.isIdUnclear ||= job.state === "done";
  for (const job of session.model.jobs)
    if (job.state === "waiting" || job.state === "leased") await removeUnlessTaken(session, job, "purged");
}

/** A job that comes back goes behind those that the queue has read. */
async function bringBack(session, jobs, request) {
  await session.pass(LETTER_MS);
  await session.api.call("GET", "");
  await request();
  await session.api.call("GET", "");
  for (const job of jobs.toSorted((left, right) => left.position - right.position)) session.model.moveToEnd(job, "waiting");
}

async function untilUnreadable(session) {
  const [node] = session.nodes;
  for (const startMs = session.nowMs; ; await session.pass(ERASURE_PAUSE_MS)) {
    const status = await node.finish(node.core.erasures.status("/jobs"));
    if (status.milestone !== "started") return;
    if (session.nowMs - startMs > ERASURE_MS_MAX) fail("an erasure ends", JSON.stringify(status));
  }
}

export const OPERATOR_STEPS = {
  async cancel(session, job, step) {
    if (job === undefined) return;
    if (job.state === "dead") await session.pass(LETTER_MS);
    const path = `/messages/${job.ref}`;
    const response = await session.attempt(step, "DELETE", path);
    if (response === null) await session.api.call("DELETE", path);
    await noteCancel(session, job, response);
  },

  async purge(session, _job, step) {
    await session.call(step, "POST", "/purge");
    await notePurge(session);
  },

  /** Redrives one job. */
  async retry(session, job, step) {
    if (job?.state === "dead") await bringBack(session, [job], () => session.call(step, "POST", `/messages/${job.ref}/retry`));
  },

  async redrive(session, _job, step) {
    const dead = session.model.jobs.filter(({ state }) => state === "dead");
    await bringBack(session, dead, () => session.call(step, "POST", `/redrive?id=${session.nowMs}`));
  },

  /** Starts at the step or wait `from` if the job has stored that, and otherwise at the top. */
  async rerun(session, job, step) {
    if (job?.state !== "dead") return;
    const from = job.records.some(({ type, name }) => type !== "signal" && name === step.from) ? step.from : undefined;
    await bringBack(session, [job], async () => {
      job.ref = (await session.call(step, "POST", `/messages/${job.ref}/rerun`, { from, force: true })).ref;
    });
    job.refs.push(job.ref);
    Object.assign(job, { records: [], timedOutByOperator: [] });
    if (session.model.messagesOf(job).length > 0) session.count("taker rerun");
  },

  /** Like its worker, an operator cannot time a wait out before a message that came in time. */
  async endWait({ api, model, nowMs }, job) {
    const wait = job?.state === "leased" ? openWaitOf(job) : undefined;
    if (wait === undefined) return;
    const { timedOut } = await api.call("POST", `/messages/${job.ref}/timeouts`, { name: wait.name });
    if (!timedOut || job.timedOutByOperator?.includes(wait.name)) return;
    model.noteTimeout(job, { ...wait, untilMs: Math.min(wait.untilMs, nowMs) });
    job.timedOutByOperator = [...(job.timedOutByOperator ?? []), wait.name];
  },

  async pause(session, _job, { key = "a" }) {
    await session.api.call("POST", "/pause-key", { key, forMs: LONG_MS });
    session.model.pausedLines.add(lineOf(key));
  },

  async resume(session, _job, { key = "a" }) {
    await session.api.call("POST", "/pause-key", { key, forMs: 0 });
    session.model.pausedLines.delete(lineOf(key));
  },

  /** The jobs of the other keys stay in the model, so the later steps notice if one of them has lost anything. */
  async erase(session, _job, { key = "a" }) {
    const { api, model, nodes } = session;
    // An erasure waits while a node is full, and for the end of the previous one, which takes hours.
    if (session.setUp.memory === "full" || session.hasErased) return;
    session.hasErased = true;
    await nodes[0].finish(nodes[0].core.erasures.start("/jobs", [Buffer.from(key)]));
    await untilUnreadable(session);
    for (const job of model.jobs.filter((each) => each.key === key)) {
      // The queue need not read a job that is erased, and may then know nothing about it.
      if (job.state !== "done") remove(model, job, "cancelled", undefined, ...(job.mayBeTakenBy === undefined ? [] : ["taken"]));
      else if (job.isDuplicate) job.outcomes.push("cancelled", undefined);
      job.isIdUnclear = true;
      for (const ref of job.refs) expectEqual(LAWS.erased, job.name, (await api.call("GET", `/messages/${ref}/steps`)).steps, []);
    }
    session.hasLostHistory = true;
  },
};
