/** Charts that open with the last hour, which the nodes keep. */
import { nodeNowMs } from "./node-clock.js";
import { sendForJson } from "./requests.js";
import { encodeQuery } from "./routes.js";

const HOUR_MS = 3_600_000;
const INTERVAL_MS = 15_000;
/** A longer pause between samples is drawn as a gap. */
const PAUSE_MS_MAX = 40_000;

/** Calls `onHistory` now and after each sample, or `onFailure` if the request fails. It stops if the token may not read the history. */
export function watchHistory(query, { feed, signal }, onHistory, onFailure = () => {}) {
  let dueMs = 0;
  let latestStartMs = feed.activity?.startedAtMs ?? null;
  /** What a node had checked before its restart no longer holds. */
  const noteRestart = () => {
    const startedAtMs = feed.activity?.startedAtMs ?? null;
    if (startedAtMs === null || startedAtMs <= (latestStartMs ?? 0)) return;
    if (latestStartMs !== null && dueMs < Number.POSITIVE_INFINITY) dueMs = 0;
    latestStartMs = startedAtMs;
  };
  const refresh = async () => {
    noteRestart();
    if (performance.now() < dueMs || document.hidden || feed.denials.has("cluster")) return;
    dueMs = performance.now() + INTERVAL_MS;
    const [{ value, reason }] = await Promise.allSettled([sendForJson(`/admin/history${encodeQuery(query)}`, { signal })]);
    if (reason?.status === 403) dueMs = Number.POSITIVE_INFINITY;
    if (signal.aborted) return;
    if (value === undefined) onFailure();
    else onHistory(value.value);
  };
  feed.listen(() => feed.link === "live" && refresh(), signal);
  void refresh();
}

/** Feeds the charts, and returns a function that adds the present values, or null if they are unknown. `fields` names the columns. */
export function plotHistory(query, fields, charts, context) {
  let stored = [];
  let seen = [];
  const draw = () => {
    const samples = joinSamples(stored, seen);
    if (samples.length > 0) for (const chart of charts) chart.show(samples, samples.at(-1).atMs, samples[0].atMs);
  };
  watchHistory(query, context, ({ samples }) => {
    stored = samples.map(([atMs, ...values]) => ({ atMs, ...Object.fromEntries(fields.map((name, at) => [name, values[at]])) }));
    draw();
  });
  return (values) => {
    // The samples may come from another node, whose clock is ahead.
    const atMs = Math.max(nodeNowMs(), (stored.at(-1)?.atMs ?? 0) + 1);
    seen = seen.filter((sample) => sample.atMs < atMs && atMs - sample.atMs < HOUR_MS);
    seen.push({ atMs, ...Object.fromEntries(fields.map((name) => [name, values === null ? null : values[name]])) });
    draw();
  };
}

/**
 * Continues the nodes' samples with the page's later ones. A value that is null or absent is drawn as a gap. One that is undefined has
 * not been measured yet, as a rate before its second reading, so the nodes' last value stands in for it.
 */
export function joinSamples(stored, seen) {
  const last = stored.at(-1);
  const complete = (sample) => {
    if (last === undefined || sample.atMs - last.atMs > PAUSE_MS_MAX) return sample;
    return Object.fromEntries(Object.entries(sample).map(([name, value]) => [name, value === undefined ? last[name] : value]));
  };
  const samples = [...stored, ...seen.filter(({ atMs }) => atMs > (last?.atMs ?? 0)).map(complete)];
  return samples.flatMap((sample, at) =>
    sample.atMs - samples[at - 1]?.atMs > PAUSE_MS_MAX ? [{ atMs: sample.atMs - 1 }, sample] : sample,
  );
}
