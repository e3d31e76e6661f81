/** The main column of a job's page: its last error, timeline, waiting messages, open waits, result, body and output. */
import { element, setText } from "../../dom.js";
import { nodeNowMs } from "../../node-clock.js";
import { errorMessage } from "../../requests.js";
import { readJobOutput } from "../api.js";
import { makeTimeline } from "../timeline/job-steps.js";
import { headerOf, previewOf } from "./job-facts.js";
import { makeProgressReader } from "./job-progress.js";
import { describeOutput, makeErrorSection, makeSection, makeValueSection } from "./job-sections.js";
import { describeWait } from "./job-wait.js";
import { makeWaitingMessages } from "./waiting-messages.js";

/**
 * Returns `{ node, show(job, queue) }`. Each new object for the job costs a request for its steps, and one for its output if it has any.
 * `rerunFrom` is that of `makeTimeline`.
 */
export function makeJobContent(name, rerunFrom, signal) {
  let job = null;
  /** The latest events of the job's output. */
  let events = [];
  let percent = null;
  let isReading = false;
  const readPercent = makeProgressReader(name, signal);

  const bar = element("progress", { max: 100, "aria-label": "Progress" });
  const percentText = element("span", { class: "number" });
  const progress = element("section", { class: "panel job-progress", hidden: true }, element("h2", {}, "Progress"), bar, percentText);
  const timeline = makeTimeline(name, rerunFrom, signal);
  const messages = makeWaitingMessages(name, signal);
  const error = makeErrorSection("Last error");
  const waits = makeSection("Open waits", "list");
  const result = makeValueSection("Result", "result");
  const body = makeValueSection("Body", "body");
  const output = makeSection("Latest output", "text");
  const sections = [error, timeline, messages, waits, result, body, output].map(({ node }) => node);

  /** A workflow keeps its progress while it waits. Any other job starts over. */
  const isUnderWay = () => job.state === "leased" || (timeline.facts().hasSteps && job.state !== "done" && job.state !== "dead");
  const showOutput = () => {
    progress.hidden = percent === null || !isUnderWay();
    if (percent !== null) {
      bar.value = percent;
      setText(percentText, `${Math.round(bar.value)} %`);
    }
    const resultJson = job.resultJson ?? events.findLast(({ type }) => type === "result")?.valueJson;
    if (resultJson !== undefined) result.show({ body: resultJson });
    else result.showNote(job.isResultOmitted ? "The result was not kept." : "");
    output.show(describeOutput(events, job.error));
  };
  /** `stepsShown` resolves once the timeline knows whether the job has steps. */
  const readOutput = async (stepsShown) => {
    if (isReading || !mayHaveOutput(job)) return;
    const asked = job;
    isReading = true;
    const [{ value, reason }] = await Promise.allSettled([readJobOutput(name, asked.ref, { signal }), stepsShown]);
    const mayHavePercent = value !== undefined && isUnderWay();
    percent = mayHavePercent ? await readPercent(asked.ref, value, timeline.facts().hasSteps).catch(() => null) : null;
    isReading = false;
    if (signal.aborted) return;
    // The output of a job that the queue does not know is usually gone too.
    events = value?.events ?? (asked.absence === undefined ? [{ type: "unreadable", error: errorMessage(reason) }] : []);
    showOutput();
    // No poll follows the job's end, so a read that began before it must be repeated.
    if (job !== asked && job.state === "done") await readOutput();
  };
  const show = (current, queue) => {
    if (current === job) return;
    job = current;
    error.show(job.error ?? "");
    const stepsShown = timeline.show(job).then(() => messages.show(job, queue, timeline.facts()));
    // The page's heading has a single one already.
    waits.show(job.waits?.length > 1 ? job.waits.map((wait) => describeWait(wait, nodeNowMs())).join("\n") : "");
    if (job.payload === undefined && (job.body || job.body_b64)) body.show(job);
    else body.showNote(describeMissingBody(job));
    showOutput();
    void readOutput(stepsShown);
  };
  return { node: element("div", { class: "panel-column" }, progress, sections), show };
}

/** Without its record, nothing says whether a job that is done was sent with an output. */
function mayHaveOutput(job) {
  // The output goes on after a redrive, and may have a later result.
  if (job.isPastDeath) return false;
  // The old reference leads to the output of the new job.
  if (job.replacedBy !== undefined) return false;
  if (job.state !== "done") return headerOf(job, "pico-output") !== undefined;
  return job.position === undefined || job.hasOutput || job.isResultOmitted;
}

function describeMissingBody(job) {
  if (job.payload !== undefined) return `The body is a ${previewOf(job)}.`;
  if (job.isErased) return "The body was erased.";
  if (job.isBodyOmitted) return "The body was not kept.";
  return job.state === "done" && job.body === undefined ? "" : "The job has no body.";
}
