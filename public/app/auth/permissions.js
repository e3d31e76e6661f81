/**
 * What this tab's token may do. The node lists the requests that it would refuse, so no permission is stated here: only which request
 * each action sends, and which streams the token covers. Without auth, nothing is refused.
 */
import { formatMatcher, isLimited, toTextMatchers } from "./scope.js";

const STREAM = "/pico/{name}";
const QUEUE = "/pico/_sys/queues/{queue}";
const JOB = `${QUEUE}/messages/{ref}`;
const SCHEDULE = `${QUEUE}/schedules/{schedule}`;
const SUBSCRIPTION = "/pico/_sys/subscriptions/{id}";

/** The request behind each page and action, as `/admin/identity` names it. */
export const REQUESTS = {
  viewCluster: "GET /admin/cluster",
  listNodes: "GET /admin/nodes",
  listTokens: "GET /admin/tokens",
  issueToken: "POST /admin/tokens",
  revokeToken: "DELETE /admin/tokens/{id}",
  listStreams: "GET /admin/catalog",
  readStream: `GET ${STREAM}`,
  createStream: `PUT ${STREAM}`,
  append: `POST ${STREAM}`,
  closeStream: `POST ${STREAM} close`,
  trimStream: `POST ${STREAM} trim`,
  deleteStream: `DELETE ${STREAM}`,
  changeStream: "PATCH /pico/_streams/{name}",
  unprotectStream: "PATCH /pico/_streams/{name} unprotect",
  flushFiles: "POST /pico/_streams/{name}",
  reshapeTopic: "POST /pico/_sys/topics/{name}",
  listQueues: "GET /pico/_sys/queues",
  createQueue: `PUT ${QUEUE} create`,
  changeQueue: `PATCH ${QUEUE}`,
  protectQueue: `PATCH ${QUEUE} protect`,
  unprotectQueue: `PATCH ${QUEUE} unprotect`,
  keepFinishedJobs: `PATCH ${QUEUE} finishedJobs`,
  purgeQueue: `POST ${QUEUE}/purge`,
  deleteQueue: `DELETE ${QUEUE}`,
  pauseKey: `POST ${QUEUE}/pause-key`,
  resumeKey: `POST ${QUEUE}/pause-key resume`,
  sendJob: `POST ${QUEUE}/messages`,
  signalJob: `POST ${JOB}/signals`,
  timeOutWait: `POST ${JOB}/timeouts`,
  retryJob: `POST ${JOB}/retry`,
  redriveJob: `POST ${JOB}/redrive`,
  rerunJob: `POST ${JOB}/rerun`,
  cancelJob: `POST ${JOB}/cancel`,
  putSchedule: `PUT ${SCHEDULE}`,
  runSchedule: `POST ${SCHEDULE}/run`,
  deleteSchedule: `DELETE ${SCHEDULE}`,
  listGroups: "GET /pico/_groups",
  resetGroup: "PUT /pico/_groups/{group}/offsets",
  deleteGroup: "DELETE /pico/_groups/{group}",
  listSubscriptions: "GET /pico/_sys/subscriptions",
  createSubscription: `PUT ${SUBSCRIPTION}`,
  changeSubscription: `PATCH ${SUBSCRIPTION}`,
  deleteSubscription: `DELETE ${SUBSCRIPTION}`,
};

/** Matches the paths of the Pico protocol that are a stream's name, and not a route. */
const STREAM_PATH = /^\/pico(?!\/_(?:sys|streams|groups)(?:\/|$))(\/.*)$/s;
const NAMED_STREAM_PATH = /^\/pico\/(?:_streams|_sys\/search|_sys\/topics)(\/.*)$/s;
const INSPECTION_PATH = /^\/admin\/streams(\/.*)$/s;
/** A queue or group whose name begins with a slash belongs to the tokens that cover that name. */
const OWNED_NAME_PATH = /^\/pico\/(?:_sys\/queues|_groups)\/(%2F[^/]*)/;
const SUBSCRIPTION_PATH = /^\/pico\/_sys\/subscriptions\/./;

class Permissions {
  /** The reason for each refused request, or null until the node has listed them. */
  #refusals = null;
  /** The same as `{ method, pattern, reason }`, for the requests that only read. */
  #refusedReads = [];
  /** Its prefixes are plain text. */
  #scope = null;
  #isLimited = false;

  get isLimited() {
    return this.#isLimited;
  }

  get areKnown() {
    return this.#refusals !== null;
  }

  /** Takes the response from `/admin/identity`. */
  learn({ scope, refusals = {} }) {
    this.#scope = { autoPrefixStreams: scope.autoPrefixStreams, streams: toTextMatchers(scope.streams) };
    this.#isLimited = isLimited(scope);
    this.#refusals = refusals;
    this.#refusedReads = Object.entries(refusals).flatMap(([request, reason]) => {
      const [method, path] = request.split(" ");
      return method === "GET" || method === "HEAD" ? [{ method, pattern: patternOf(path), reason }] : [];
    });
  }

  forget() {
    this.#scope = null;
    this.#isLimited = false;
    this.#refusals = null;
    this.#refusedReads = [];
  }

  /** Returns why a request of `REQUESTS` would be refused, or null. It may concern one `stream`, or all streams with a `prefix`. */
  refusalOf(request, { stream, prefix } = {}) {
    const reason = this.#refusals?.[request] ?? null;
    if (reason !== null) return reason;
    if (stream !== undefined) return this.#refusalOfName(stream);
    return prefix === undefined || this.#scope?.autoPrefixStreams ? null : this.#refusalOfPrefix(prefix);
  }

  /** Returns why the token may see no stream with this prefix, or null if it may see some. */
  refusalOfAllUnder(prefix) {
    if (this.#scope === null || this.#scope.autoPrefixStreams) return null;
    const coversSome = this.#scope.streams.some((matcher) => (matcher.prefix ?? matcher.exact).startsWith(prefix));
    return coversSome ? null : this.#refusalOfPrefix(prefix);
  }

  /** Returns why a `GET` or `HEAD` would be refused, or null if only the node can tell. */
  refusalOfRead(method, target) {
    if (this.#scope === null) return null;
    const [pathname, query] = target.split("?");
    const refused = this.#refusedReads.find((each) => each.method === method && each.pattern.test(pathname));
    if (refused !== undefined) return refused.reason;
    if (SUBSCRIPTION_PATH.test(pathname)) return this.#refusalOfPrefix(`${new URLSearchParams(query).get("root") ?? ""}/`);
    const [, inspected] = INSPECTION_PATH.exec(pathname) ?? [];
    // A token that names no stream may inspect all.
    if (inspected !== undefined) return this.#scope.streams.length === 0 ? null : this.#refusalOfAbsolute(decodeURIComponent(inspected));
    const [, name] = STREAM_PATH.exec(pathname) ?? NAMED_STREAM_PATH.exec(pathname) ?? OWNED_NAME_PATH.exec(pathname) ?? [];
    return name === undefined ? null : this.#refusalOfName(decodeURIComponent(name));
  }

  /** With an automatic prefix, every name in the Pico protocol is one of the token's own. */
  #refusalOfName(name) {
    return this.#scope === null || this.#scope.autoPrefixStreams ? null : this.#refusalOfAbsolute(name);
  }

  #refusalOfAbsolute(name) {
    const isCovered = this.#scope.streams.some(({ prefix, exact }) => (prefix === undefined ? name === exact : name.startsWith(prefix)));
    return isCovered ? null : this.#notCovered(name);
  }

  #refusalOfPrefix(wanted) {
    const isCovered = this.#scope?.streams.some(({ prefix }) => prefix !== undefined && wanted.startsWith(prefix)) ?? true;
    return isCovered ? null : this.#notCovered(`the prefix ${wanted}`);
  }

  #notCovered(what) {
    return `your token does not cover ${what} (it covers ${this.#scope.streams.map(formatMatcher).join(", ") || "no stream"})`;
  }
}

/** Only a stream's name has slashes. */
function patternOf(path) {
  return path === STREAM ? STREAM_PATH : new RegExp(`^${path.replace("{name}", ".*").replace(/\{\w+\}/g, "[^/]*")}$`, "s");
}

export const permissions = new Permissions();
