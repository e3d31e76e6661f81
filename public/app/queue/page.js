/** The page for one work queue. It shows the queue's overview or one of its jobs, and refreshes that on each poll of the node feed. */
import { dismissDialogs } from "../dialogs.js";
import { element, setText } from "../dom.js";
import { makeErasurePanel } from "../pages/erasure-panel.js";
import { errorMessage, isDenied } from "../requests.js";
import { queuesHref } from "../routes.js";
import { describeQueue } from "./api.js";
import { makeJobPage } from "./job/job-page.js";
import { makeOverview } from "./overview.js";

export function showQueue(root, firstRoute, { feed, signal, navigate }) {
  const { name } = firstRoute;
  let route = firstRoute;
  /** Undefined until it is loaded, and null if it does not exist. */
  let queue;
  /** The request for the description that is in flight, or null. */
  let loading = null;
  /** A token's scope never changes, so a request that was denied is not repeated. */
  let isForbidden = false;
  /** The overview or a job's page. */
  let shown = null;
  let jobAbort = new AbortController();

  const showLoaded = () => {
    if (queue === undefined) return;
    shown.node.hidden = queue === null;
    missing.hidden = queue !== null;
    if (queue !== null || shown === overview) shown.show(queue);
  };
  /** It replaces a request that is in flight, whose response may be from before an action. */
  const refresh = async () => {
    if (isForbidden || document.hidden) return;
    const request = describeQueue(name, signal);
    loading = request;
    const [{ status, value, reason }] = await Promise.allSettled([request]);
    if (signal.aborted || loading !== request) return;
    loading = null;
    isForbidden = isDenied(reason);
    if (isForbidden) shown.node.hidden = true;
    setText(problem, status === "fulfilled" ? "" : errorMessage(reason));
    overview.plot(value ?? null);
    if (status !== "fulfilled") return;
    queue = value;
    if (queue !== null) erasure.follow(queue.source);
    showLoaded();
  };
  const problem = element("p", { class: "form-problem", role: "alert" });
  const missing = missingPanel();
  /** A page reads a finished job only once, and a job's dialogs have its body too. */
  const onErased = () => {
    overview.jobs.noteErasure();
    if (shown === overview) return;
    dismissDialogs();
    mount();
    showLoaded();
  };
  const erasure = makeErasurePanel({ feed, signal, title: "Latest erasure in the source", showsCopies: true, onErased });
  const overview = makeOverview(name, { feed, erasurePanel: erasure.root, refresh, navigate, signal });

  const openJobPage = () => {
    overview.jobs.leave();
    const onChanged = (jobs) => {
      overview.jobs.noteChange(jobs);
      return refresh();
    };
    const jobSignal = AbortSignal.any([signal, jobAbort.signal]);
    return makeJobPage(route, { listHref: overview.listHref(), onChanged, refresh, navigate, signal: jobSignal });
  };
  const mount = () => {
    jobAbort.abort();
    jobAbort = new AbortController();
    shown = route.job === "" ? overview : openJobPage();
    root.replaceChildren(shown.head, problem, shown.node, missing);
  };
  const titleOf = () => (route.job === "" ? `Queue ${name}` : `Job · ${name}`);
  /** Does what `main.js` does for a new page. On the way back from a job, its row gets the focus instead of the heading. */
  const announce = (previous) => {
    dismissDialogs();
    document.title = `${titleOf()} · PicoMQ`;
    window.scrollTo(0, 0);
    const isBackInList = route.job === "" && route.view === "jobs" && overview.jobs.focusJob(previous);
    if (!isBackInList) root.querySelector("h1").focus({ preventScroll: true });
  };
  const update = (wanted) => {
    // A browser reports one navigation with two events.
    if (JSON.stringify(wanted) === JSON.stringify(route)) return;
    const previous = route;
    route = wanted;
    const isOtherPage = route.job !== previous.job || route.died !== previous.died;
    if (isOtherPage) mount();
    if (route.job === "") overview.follow(route);
    if (isOtherPage || route.view !== previous.view) showLoaded();
    if (isOtherPage) announce(previous);
  };

  feed.listen(() => {
    if (feed.link !== "live") overview.plot(null);
    else if (loading === null) void refresh();
  }, signal);
  mount();
  if (route.job === "") overview.follow(route);
  void refresh();
  return { title: titleOf(), update };
}

function missingPanel() {
  return element(
    "div",
    { class: "panel empty", hidden: true },
    element("h2", {}, "Queue not found"),
    element("p", {}, "It was never created, or was deleted."),
    element("a", { href: queuesHref() }, "All queues"),
  );
}
