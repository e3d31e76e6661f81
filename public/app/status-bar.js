/**
 * The node's status on every page: the pill at the top and the bar at the bottom. Both are always present, so the layout does not
 * shift when the node becomes unreachable; the page is dimmed instead.
 */

import { session } from "./auth/session.js";
import { wireLogOut, wireSignedIn } from "./auth/signed-in.js";
import { setState, setText } from "./dom.js";
import { formatAge, formatBytes, formatClock, formatNumberOf } from "./format.js";
import { POLL_MS } from "./node-feed.js";

const NEVER = new AbortController().signal;

/** Labels for the steps of a recovery, in order. */
const RECOVERY_STEPS = {
  survey: "checking the log",
  replay: "replaying the log",
  upload: "uploading replayed records",
  end: "ending its previous registration",
};

/** The words for each `outage` that a node reports. */
export const OUTAGES = {
  disk: { subject: "disk", state: "full", effect: "Appends are rejected: delete or trim the largest streams, or add disk space." },
  database: { subject: "metadata database", state: "failing", effect: "Streams cannot be created, changed or moved until it is back." },
  wal: { subject: "write-ahead log", state: "failing", effect: "Appends are rejected until it accepts writes again." },
  object_store: { subject: "object store", state: "failing", effect: "Uploads and reads of older records may fail until it is back." },
};

export function wireStatusBar(feed) {
  const showSignedIn = wireSignedIn(document.getElementById("signed-in"), feed);
  const show = () => {
    showSignedIn();
    showPill(feed);
    showBar(feed);
    showLogOut(feed);
    document.documentElement.dataset.link = feed.link;
  };
  feed.listen(show, NEVER);
  session.addEventListener("change", show);
  wireLogOut(document.getElementById("log-out"));
  document.getElementById("status-retry").addEventListener("click", () => feed.refresh());
  // Keep the displayed ages current while the node is unreachable.
  setInterval(() => {
    if (!document.hidden && feed.link === "stale") show();
  }, 1000);
}

/** Describes the node's state as `{ state, short, long }`. */
export function nodeState(feed) {
  const { link, ready, lastDataAtMs } = feed;
  if (link === "stale") {
    const since = lastDataAtMs === null ? "" : ` since ${formatClock(lastDataAtMs)}`;
    return { state: "bad", short: "Unreachable", long: `The node has not responded${since}` };
  }
  if (session.isLocked) return { state: "quiet", short: "Locked", long: "This node requires a token" };
  if (ready === null) return { state: "quiet", short: "Connecting", long: "Waiting for the first response" };
  if (ready.ready && ready.outage === "disk") {
    return {
      state: "bad",
      short: "Disk full",
      long: "This node is rejecting appends: delete or trim its largest streams, or add disk space",
    };
  }
  const outage = OUTAGES[ready.outage];
  const cause = outage && `its ${outage.subject} is ${outage.state}`;
  if (ready.ready && ready.stalled) {
    const reads = ready.outage === "database" ? "" : ". Reads continue while the database responds";
    const long = `This node is rejecting appends: ${cause ?? "its write-ahead log is stalled or full"}${reads}`;
    return { state: "bad", short: "Stalled", long };
  }
  if (ready.ready && cause !== undefined) return { state: "bad", short: "Outage", long: `This node is running, but ${cause}` };
  if (ready.ready) return { state: "good", short: "Ready", long: "This node is ready" };
  // A node that is still opening is not serving either, but it is not stopping.
  if (ready.phase === "stopping" || (!ready.serving && ready.phase !== "opening"))
    return { state: "warn", short: "Stopping", long: "This node is stopping" };
  return { state: "warn", short: "Not ready", long: `This node is ${phaseText(ready)}` };
}

function phaseText({ phase, recovery }) {
  if (recovery === null || recovery === undefined || phase !== "recovering") return phase ?? "starting";
  const { step, segments, bytes } = recovery;
  return `recovering: ${RECOVERY_STEPS[step] ?? step}, ${formatNumberOf(segments, "segment")} and ${formatBytes(bytes)} so far`;
}

function showPill(feed) {
  const { state, short, long } = nodeState(feed);
  const pill = document.getElementById("status-pill");
  setState(pill, state);
  setText(pill, short);
  pill.title = long;
}

function showLogOut({ identity }) {
  const button = document.getElementById("log-out");
  button.hidden = session.token === null || identity?.auth === "off";
}

function showBar(feed) {
  const { link, lastDataAtMs, retryAtMs, problem } = feed;
  const isStale = link === "stale";
  setText(document.getElementById("status-update"), updateText(link, lastDataAtMs));
  setText(
    document.getElementById("status-error"),
    problem === null ? "" : `${formatClock(problem.atMs)} ${problem.text}${retryText(retryAtMs)}`,
  );
  document.getElementById("status-retry").hidden = !isStale;
}

function updateText(link, lastDataAtMs) {
  if (lastDataAtMs === null) return link === "stale" ? "No data yet" : "Waiting for the node's first response";
  if (link === "stale") return `Data from ${formatClock(lastDataAtMs)}, ${formatAge(Date.now() - lastDataAtMs)}`;
  return `Updated ${formatClock(lastDataAtMs)}, every ${POLL_MS / 1000} s`;
}

function retryText(retryAtMs) {
  if (retryAtMs === null) return "";
  return `; retrying in ${Math.max(0, Math.ceil((retryAtMs - Date.now()) / 1000))} s`;
}
