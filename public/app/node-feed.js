/**
 * Polls the node's status every two seconds while the page is visible: always `/ready`, and the other endpoints while a page needs
 * them and the token allows them. If the node does not respond, polling backs off and the last data is kept and marked as stale.
 */
import { permissions } from "./auth/permissions.js";
import { withFullScope } from "./auth/scope.js";
import { session } from "./auth/session.js";
import { backoffMs } from "./backoff.js";
import { nodeNowMs } from "./node-clock.js";
import { errorMessage, isDenied, sendForJson } from "./requests.js";

export const POLL_MS = 2000;
/** The length of the history that the node keeps. */
export const ACTIVITY_MS = 10 * 60_000;
const SAMPLES_MAX = 400;

export class NodeFeed {
  /** `connecting`, `live` or `stale`. */
  link = "connecting";
  ready = null;
  /** The response from `/admin/identity`. Polling it reveals a revoked token on every page. */
  identity = null;
  /** Why the token may not read an endpoint, by the last part of its path. */
  denials = new Map();
  cluster = null;
  nodes = null;
  /** The total number of nodes, including those omitted from `nodes`. */
  nodeCount = 0;
  /** True if the counts in `nodes` include only the token's streams. */
  areNodesLimited = false;
  /** The last response from `/admin/activity`, with `samples` for the last ten minutes, oldest first. */
  activity = null;
  /** When the last response arrived, by the browser's clock. */
  lastDataAtMs = null;
  /** When the next retry is due, while the node is unreachable. */
  retryAtMs = null;
  /** The last error as `{ atMs, text }`, or null after a successful poll. */
  problem = null;

  #listeners = new Set();
  #detailed = 0;
  #failures = 0;
  #timer = null;
  #round = null;

  start() {
    document.addEventListener("visibilitychange", () => {
      if (document.hidden) this.#stop();
      else this.refresh();
    });
    this.refresh();
  }

  /** Calls `listener` at each change until the signal is aborted. */
  listen(listener, signal) {
    this.#listeners.add(listener);
    signal.addEventListener("abort", () => this.#listeners.delete(listener), { once: true });
  }

  /** Like `listen`, but also polls the cluster, node and activity endpoints. */
  listenToAll(listener, signal) {
    this.#detailed += 1;
    signal.addEventListener("abort", () => (this.#detailed -= 1), { once: true });
    this.listen(listener, signal);
    this.refresh();
  }

  /** Drops what an earlier token was allowed to see. */
  forget() {
    Object.assign(this, { identity: null, cluster: null, nodes: null, nodeCount: 0, activity: null, problem: null });
    this.denials.clear();
    permissions.forget();
  }

  /** Polls immediately. */
  refresh() {
    if (document.hidden) return;
    clearTimeout(this.#timer);
    this.#round?.abort();
    const round = new AbortController();
    this.#round = round;
    this.#poll(round.signal).then(
      () => this.#succeeded(round),
      (error) => this.#failed(round, error),
    );
  }

  /** The node's current time. Ages are computed from it because the browser's clock may differ. */
  get nodeNowMs() {
    if (this.activity === null) return nodeNowMs();
    return this.activity.nowMs + (performance.now() - this.activity.receivedAtMs);
  }

  /** Whether the token covers only some streams. */
  get isLimited() {
    return permissions.isLimited;
  }

  /** Whether the node leaves out of its reports what it counts only for all streams together. */
  get isConfined() {
    return this.cluster?.isLimited === true || this.activity?.coveredAppends !== undefined;
  }

  async #poll(signal) {
    // Only this response decides whether the node is reachable.
    const ready = sendForJson("/ready", { signal, accepted: [503] });
    const others = session.isLocked ? null : this.#pollDetails(signal);
    this.ready = (await ready).value;
    const problem = await others;
    if (signal.aborted) return;
    this.problem = problem === null ? null : { atMs: Date.now(), text: problem };
  }

  /** Polls the detail endpoints independently. Returns the first failure's message, or null. */
  async #pollDetails(signal) {
    const last = this.activity?.samples.at(-1)?.atMs ?? 0;
    const details = [
      { name: "cluster", take: (value) => (this.cluster = value) },
      { name: "nodes", take: (value) => ({ nodes: this.nodes, nodeCount: this.nodeCount, isLimited: this.areNodesLimited } = value) },
      { name: "activity", query: `?since=${last}`, take: (value) => this.#takeActivity(value) },
    ];
    // A token's scope never changes, so its refusals are needed only once.
    const query = session.token === null || permissions.areKnown ? "" : "?refusals=true";
    const identity = { name: "identity", query, take: (value) => this.#takeIdentity(withFullScope(value)) };
    const endpoints = [
      ...(this.#detailed > 0 ? details.filter(({ name }) => !this.denials.has(name)) : []),
      ...(this.identity?.auth === "off" && this.link === "live" ? [] : [identity]),
    ];
    const problems = await Promise.all(endpoints.map((endpoint) => this.#pollEndpoint(endpoint, signal)));
    return problems.find((problem) => problem !== null) ?? null;
  }

  async #pollEndpoint({ name, query = "", take }, signal) {
    try {
      const { value } = await sendForJson(`/admin/${name}${query}`, { signal });
      if (!signal.aborted) take(value);
    } catch (error) {
      if (!isDenied(error)) return `/admin/${name}: ${errorMessage(error)}`;
      if (!signal.aborted) this.denials.set(name, errorMessage(error));
    }
    return null;
  }

  #takeIdentity(value) {
    // A provider's token may have another role after its renewal. The next poll asks for that role's refusals.
    if (permissions.areKnown && value.id !== this.identity?.id) return this.forget();
    this.identity = value;
    session.identify(value);
    if (session.token !== null && !permissions.areKnown) permissions.learn(value);
  }

  #takeActivity(value) {
    const isSameIncarnation = this.activity?.startedAtMs === value.startedAtMs;
    const last = this.activity?.samples.at(-1)?.atMs ?? 0;
    // A restart begins a new history. If the node's clock moved back, it re-dates all samples and sends them again.
    const known = isSameIncarnation && last <= value.nowMs ? this.activity.samples : [];
    const newest = known.at(-1)?.atMs ?? 0;
    const samples = [...known, ...value.samples.filter(({ atMs }) => atMs > newest)]
      .filter(({ atMs }) => atMs > value.nowMs - ACTIVITY_MS)
      .slice(-SAMPLES_MAX);
    this.activity = { ...value, samples, receivedAtMs: performance.now() };
  }

  #succeeded(round) {
    if (round.signal.aborted) return;
    this.#failures = 0;
    this.link = "live";
    this.lastDataAtMs = Date.now();
    this.retryAtMs = null;
    this.#next(POLL_MS);
  }

  #failed(round, error) {
    if (round.signal.aborted) return;
    this.#failures += 1;
    // An error response also counts as stale: it may come from a proxy in front of an unreachable node.
    this.link = "stale";
    this.problem = { atMs: Date.now(), text: errorMessage(error) };
    const pauseMs = backoffMs(this.#failures);
    this.retryAtMs = Date.now() + pauseMs;
    this.#next(pauseMs);
  }

  #next(pauseMs) {
    this.#timer = setTimeout(() => this.refresh(), pauseMs);
    for (const listener of this.#listeners) listener();
  }

  #stop() {
    clearTimeout(this.#timer);
    this.#round?.abort();
  }
}
