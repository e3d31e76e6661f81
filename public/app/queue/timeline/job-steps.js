/** The timeline of a job's steps, sleeps, waits, signals, messages and calls. That of a finished job comes from the summary in its record. */
import { element, setText } from "../../dom.js";
import { nodeNowMs } from "../../node-clock.js";
import { errorMessage } from "../../requests.js";
import { readJobSteps } from "../api.js";
import { StepList } from "./step-list.js";

const STEP_NOTE =
  "A step's time counts from the last result that the handler had when it called the step, so it can include retries, and waits for a worker or a redrive.";
const BREAK_NOTE = "A break marks a long period that is drawn shorter.";
const FAILURE_NOTE = "A failed step counts from the last end before it, even if it began earlier.";
const INCOMPLETE_TEXT = "This timeline may be incomplete. It has only the steps that this page had read before the job ended.";

/**
 * Returns `{ node, show(job) }`. For an unfinished job, `show` sends a request. A job without steps shows nothing.
 * `rerunFrom` gets a dead job, and the name of the step whose button the user has clicked.
 */
export function makeTimeline(name, rerunFrom, signal) {
  let live = new StepList(name);
  const chart = element("div");
  const omission = element("p", { class: "timeline-omission" });
  const note = element("p", { class: "job-facts" });
  const problem = element("p", { class: "job-error" });
  const node = element(
    "section",
    { class: "panel timeline-panel", hidden: true },
    element("h2", {}, "Timeline"),
    chart,
    omission,
    note,
    problem,
  );
  let job;
  /** A job's records only grow, so each is fetched once. */
  let next = 0;
  let isReading = false;
  let readError = null;
  let summary = null;
  /** Stands in for the time of the job's end, if the queue has forgotten that. */
  let lastUnfinishedMs;

  const readNew = async (ref) => {
    let hasRestarted = false;
    for (let hasMore = true; hasMore; ) {
      const page = await readJobSteps(name, ref, next, signal);
      // A second signal of one name replaces the first, which is then listed under another name.
      if (page.steps.some((record) => record.type === "signal" && live.hasSignal(record.name)) && !hasRestarted) {
        hasRestarted = true;
        live = new StepList(name);
        next = 0;
        continue;
      }
      live.addRecords(page.steps);
      // A job that has just ended has no records, and its page begins at 0 again.
      next = Math.max(next, page.next);
      hasMore = page.more;
    }
  };
  const summaryList = () => {
    if (summary === null || summary.position !== job.position) {
      summary = { position: job.position, list: new StepList(name) };
      summary.list.addSummary(job.summary ?? [], { parent: job.firstRef ?? job.ref, isPartial: job.areStepsOmitted });
    }
    return summary.list;
  };
  const render = () => {
    const isDone = job.state === "done";
    // The queue drops the steps at the job's end, and there may be no record with their summary.
    const isLeftOver = isDone && !job.summary?.length && !live.isEmpty;
    const list = isDone && !isLeftOver ? summaryList() : live;
    const hasFailed = !isDone && readError !== null;
    if (chart.firstChild !== list.node) chart.replaceChildren(list.node);
    list.show(isLeftOver ? { ...job, endedAt: job.endedAt ?? lastUnfinishedMs, areStepsOmitted: true } : job, nodeNowMs());
    list.offerRerun(job.state === "dead" ? (step) => rerunFrom(job, step) : null);
    setText(omission, isLeftOver ? INCOMPLETE_TEXT : describeOmission(job));
    setText(note, [list.hasBreaks && BREAK_NOTE, list.hasSteps && STEP_NOTE, list.hasFailure && FAILURE_NOTE].filter(Boolean).join(" "));
    setText(problem, hasFailed ? `The steps cannot be read: ${errorMessage(readError)}` : "");
    node.hidden = list.isEmpty && !hasFailed && !job.areStepsOmitted;
  };
  const show = async (current) => {
    job = current;
    if (job.state === "done") return render();
    lastUnfinishedMs = nodeNowMs();
    if (isReading) return;
    isReading = true;
    const [{ reason = null }] = await Promise.allSettled([readNew(job.ref)]);
    isReading = false;
    readError = reason;
    render();
  };
  return { node, show };
}

function describeOmission({ areStepsOmitted, summary }) {
  if (!areStepsOmitted) return "";
  return summary.length === 0 ? "The job's steps were not kept." : "The job's later steps were not kept.";
}
