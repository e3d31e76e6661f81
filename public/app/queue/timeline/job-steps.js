/** The timeline of a job's steps, sleeps, waits, signals, messages and calls. A finished job that is not kept has at most a summary. */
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
 * Returns `{ node, show(job), facts() }`. For an unfinished or a kept job, `show` sends a request. A job without steps shows nothing.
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
  /** Whether records have been added while the end of the list was in view. */
  let hasGrownAtEnd = false;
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
      hasGrownAtEnd ||= page.steps.length > 0 && live.isScrolledToEnd;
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
    const showsKept = hasKeptSteps(job) && next > 0;
    // The queue drops the steps of a job that it does not keep, and there may be no record with their summary.
    const isLeftOver = isDone && !showsKept && !job.summary?.length && next > 0;
    const list = isDone && !showsKept && !isLeftOver ? summaryList() : live;
    const hasFailed = (!isDone || hasKeptSteps(job)) && readError !== null;
    const showsSummary = list !== live && job.summary?.length > 0;
    const areStepsOmitted = job.isKept && !showsSummary ? job.stepsOmitted : job.areStepsOmitted;
    if (chart.firstChild !== list.node) chart.replaceChildren(list.node);
    list.show(
      isLeftOver ? { ...job, endedAt: job.endedAt ?? lastUnfinishedMs, areStepsOmitted: true } : { ...job, areStepsOmitted },
      nodeNowMs(),
    );
    list.offerRerun(job.state === "dead" ? (step) => rerunFrom(job, step) : null);
    setText(omission, isLeftOver ? INCOMPLETE_TEXT : describeOmission(areStepsOmitted, showsKept || showsSummary));
    setText(note, [list.hasBreaks && BREAK_NOTE, list.hasSteps && STEP_NOTE, list.hasFailure && FAILURE_NOTE].filter(Boolean).join(" "));
    setText(problem, hasFailed ? `The steps cannot be read: ${errorMessage(readError)}` : "");
    node.hidden = list.isEmpty && !hasFailed && !areStepsOmitted;
    // As in a chat, the latest messages are in view.
    if (hasGrownAtEnd && live.hasWaitedForMessage) live.scrollToEnd();
    hasGrownAtEnd = false;
  };
  const show = async (current) => {
    job = current;
    if (job.state !== "done") lastUnfinishedMs = nodeNowMs();
    else if (!hasKeptSteps(job)) return render();
    if (isReading) return;
    isReading = true;
    const [{ reason = null }] = await Promise.allSettled([readNew(job.ref)]);
    isReading = false;
    readError = reason;
    // No poll follows the job's end, so a read that began before it must be repeated.
    if (job !== current && hasKeptSteps(job)) return show(job);
    render();
  };
  const facts = () => ({ hasSteps: next > 0, takesMessages: live.hasWaitedForMessage });
  return { node, show, facts };
}

/** The steps that the queue lists for a taken job are those of its taker. */
function hasKeptSteps({ isKept, outcome }) {
  return isKept === true && outcome !== "taken";
}

function describeOmission(areStepsOmitted, hasSomeSteps) {
  if (!areStepsOmitted) return "";
  return hasSomeSteps ? "The job's later steps were not kept." : "The job's steps were not kept.";
}
