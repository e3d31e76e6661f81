/** What the queue must show of its jobs once they have all ended. */
import { succeeded } from "../api.ts";
import { expectEqual, fail } from "../difference.ts";
import { LAWS } from "./rules.ts";

export const FINISHED = "/finished";
/** Time to append the last endings. */
const APPEND_MS = 2000;

export async function checkOutcomes({ api, model }) {
  for (const job of model.jobs.filter(({ isLost }) => !isLost)) {
    const { state, outcome, takenBy } = await api.call("GET", `/messages/${job.ref}`);
    if (state !== "done" || !job.outcomes.includes(outcome))
      fail(LAWS.outcome, `${job.name} is ${outcome ?? state}, but should be ${job.outcomes.join(" or ")}`);
    job.outcomes = [outcome];
    if (outcome === "taken" && job.takenBy !== undefined) await checkLeadsToTaker(api, job, takenBy);
  }
  const { ready, leased, delayed, dead } = await api.call("GET", "");
  expectEqual(LAWS.once, "the jobs that are left", { ready, leased, delayed, dead }, { ready: 0, leased: 0, delayed: 0, dead: 0 });
}

async function checkLeadsToTaker(api, message, shownRef) {
  const law = "a taken job leads to its taker";
  const taker = message.takenBy;
  if (!taker.refs.includes(shownRef)) fail(law, `${message.name} was taken by ${taker.name}, but shows ${shownRef}`);
  if (message.wasHandled) return;
  const { end } = await api.call("GET", `/messages/${message.ref}/output?waitMs=0`);
  const expected = taker.result === undefined ? ["removed", undefined] : ["result", taker.result];
  expectEqual(law, `the end of the output of ${message.name}`, [end?.type, end?.value], expected);
}

/** Call it after `checkOutcomes`, which leaves one outcome for each job. */
export async function checkFinishedJobs(session) {
  await session.pass(APPEND_MS);
  const records = [];
  for (let isUpToDate = session.model.jobs.length === 0; !isUpToDate; ) {
    const page = succeeded("read", await session.node.request("GET", `${FINISHED}?seq=${records.length}`));
    records.push(...page.map(({ body }) => JSON.parse(body)));
    isUpToDate = page.length === 0;
  }
  // The cancel of a dead letter adds no record.
  for (const job of session.model.jobs.filter(({ hasDied }) => !hasDied)) {
    const outcomes = records.filter(({ ref }) => ref === job.ref).map(({ outcome }) => outcome);
    expectEqual("an ending has one record", job.name, outcomes, job.outcomes);
  }
}
