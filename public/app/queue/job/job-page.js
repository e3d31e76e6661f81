/** The page of one job. It takes the place of its queue's page, which keeps its list and its searches for the way back. */
import { showToast } from "../../dialogs.js";
import { element, renderWhenChanged, setText } from "../../dom.js";
import { nodeNowMs } from "../../node-clock.js";
import { errorMessage } from "../../requests.js";
import { queueHref, queuesHref } from "../../routes.js";
import { openRerunDialog } from "../dialogs/rerun-job.js";
import { takenMessagesNoteOf } from "../errors/summary.js";
import { offerNodes } from "../panel/finished-offer.js";
import { makeFocusKeeper } from "../panel/list-focus.js";
import { makeSearchBar } from "../panel/search-view.js";
import { makeDeathLookup } from "./death-lookup.js";
import { makeJobButtons } from "./job-buttons.js";
import { makeJobContent } from "./job-content.js";
import { makeJobDetails } from "./job-details.js";
import { describeStatus, errorLineOf, showState, titleOf } from "./job-facts.js";
import { makeJobLookup } from "./job-lookup.js";
import { noticeOf } from "./job-notice.js";
import { makeParentLookup } from "./job-parent.js";

/**
 * `listHref` leads back to the queue's jobs. `onChanged` gets the jobs that a button has acted on, and `refresh` reloads the queue.
 * Returns `{ head, node, show(queue) }`. Call `show` on each poll.
 */
export function makeJobPage({ name, job: ref, died }, { listHref, onChanged, refresh, navigate, signal }) {
  let queue = null;
  let lookup = null;
  /** The parent is looked up once for each poll, as soon as the job has named it. */
  let isParentDue = false;

  const title = element("h1", { tabindex: "-1", class: "mono" }, "Job");
  const tag = element("span", { class: "tag", role: "status", hidden: true });
  const status = element("span", { class: "job-facts" });
  const buttons = makeJobButtons(name, onChanged, () => signal, { isOnPage: true });
  const heading = element(
    "div",
    { class: "stream-title" },
    crumbsOf(name, listHref),
    title,
    element("p", { class: "job-state" }, tag, status),
  );
  const head = element("div", { class: "page-head with-action job-head" }, heading, buttons.node);

  const problem = element("p", { class: "alert", role: "alert", hidden: true });
  const errorLine = element("p", { class: "alert job-error", hidden: true });
  const noticeText = element("span");
  const currentLink = died !== null && [" ", element("a", { href: queueHref(name, { job: ref }) }, "Show its current state")];
  const replacementLink = element("span");
  const notice = element("p", { class: "job-notice", hidden: true }, noticeText, replacementLink, currentLink);
  const offer = element("div", { class: "job-offer", hidden: true });
  const searchBar = makeSearchBar(() => startLookup());
  const rerunFrom = (job, from) =>
    openRerunDialog(name, job, { from, onReplaced: () => onChanged([job]), signal }).catch(
      (failure) => signal.aborted || showToast(errorMessage(failure)),
    );
  const content = makeJobContent(name, rerunFrom, signal);
  const details = makeJobDetails(name);
  const parent = makeParentLookup(name, () => render(), signal);
  const columns = element("div", { class: "job-columns" }, element("div", { class: "panel-column" }, content.node, offer), details.node);
  const node = element("div", { class: "panel-column job-page" }, problem, notice, errorLine, searchBar.node, columns);
  const keepFocus = makeFocusKeeper(head, () => title, signal);

  const showJob = (job, isStreamDenied) => {
    setText(title, titleOf(job));
    document.title = `${titleOf(job)} · ${name} · PicoMQ`;
    tag.hidden = false;
    showState(tag, job);
    setText(status, describeStatus(job, nodeNowMs()));
    setText(noticeText, `${noticeOf(job, queue, nodeNowMs())} ${takenMessagesNoteOf(job)}`.trim());
    const replacement = job.replacedBy;
    renderWhenChanged(replacementLink, [replacement], () =>
      replacement === undefined ? [] : [" ", element("a", { href: queueHref(name, { job: replacement }) }, "Show the new job")],
    );
    notice.hidden = noticeText.textContent === "";
    showText(errorLine, errorLineOf(job));
    offer.hidden = job.state !== "done" || job.isKept || job.absence !== undefined || (Boolean(queue.finishedJobs) && !isStreamDenied);
    renderWhenChanged(offer, [queue.source, queue.finishedJobs, queue.keepFinishedMs], () => offerNodes(name, queue, refresh));
    buttons.show(job, queue);
    content.show(job, queue);
    details.show(job, parent.current());
    if (isParentDue) void parent.poll(job.parent);
    isParentDue &&= job.parent === undefined;
  };
  const render = () => {
    if (signal.aborted) return;
    const found = lookup.content();
    showText(problem, found.error === null ? "" : errorMessage(found.error));
    searchBar.show(found, true);
    if (found.job !== null) showJob(found.job, found.isStreamDenied);
    keepFocus();
  };
  const startLookup = () => {
    const redirect = (owner, job = ref) => signal.aborted || navigate(queueHref(owner, { job }), { replace: true });
    const options = { name, ref, stream: queue.finishedJobs ?? null, render, signal };
    if (died !== null && options.stream === null) return redirect(name);
    if (died === null) lookup = makeJobLookup({ ...options, redirect });
    else lookup = makeDeathLookup({ ...options, diedAtMs: died, onMissing: () => redirect(name) });
    lookup.poll();
  };
  const show = (current) => {
    queue = current;
    isParentDue = true;
    if (lookup === null) return startLookup();
    lookup.poll();
    render();
  };
  return { head, node, show };
}

function crumbsOf(name, listHref) {
  return element(
    "nav",
    { class: "crumbs", "aria-label": "Path" },
    element("a", { href: queuesHref() }, "Queues"),
    element("span", { "aria-hidden": "true" }, "/"),
    element("a", { href: listHref }, name),
  );
}

function showText(node, text) {
  node.hidden = text === "";
  setText(node, text);
}
