/**
 * What this tab's token may do. The node lists the requests that it would refuse: on anything, and on the stream, queue, group or
 * subscription that the page is about. So no rule is stated here, only which request each action sends. Without auth, nothing is refused.
 */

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
  describeStream: `HEAD ${STREAM}`,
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
  recordFinishedJobs: `PATCH ${QUEUE} finishedJobs`,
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

class Permissions {
  /** Changes whenever all that was learned is dropped. */
  generation = 0;
  /** Whether the token sees only some streams, so that lists leave out the others. */
  isLimited = false;
  /** Each of the token's streams, with the operations on it. */
  streamRights = [];
  /** The token's role, or null. */
  role = null;
  /** `{ ops, groups, roles }`, or null if the node has not listed them. */
  #issuable = null;
  /** The requests that are refused whatever they name, or null until the node has listed them. */
  #everywhere = null;
  /** `{ kind, name, refusals }` for the page's subject, or null. */
  #subject = null;

  get areKnown() {
    return this.#everywhere !== null;
  }

  /** Takes the response from `/admin/identity`. */
  learn({ refusals = {}, streamRights = [], isLimited = false, role = null, issuable = null }) {
    this.#everywhere = new Refusals(refusals);
    this.streamRights = streamRights;
    this.isLimited = isLimited;
    this.role = role;
    this.#issuable = issuable;
  }

  /** Whether the token may issue one that has this among its `ops`, `groups` or `roles`. */
  mayPassOn(kind, name) {
    return this.#issuable?.[kind].includes(name) ?? true;
  }

  /** Takes the refusals from `/admin/refusals`. */
  learnSubject({ kind, name }, refusals) {
    this.#subject = { kind, name, refusals: new Refusals(refusals) };
  }

  isAbout({ kind, name }) {
    return this.#subject?.kind === kind && this.#subject.name === name;
  }

  forgetSubject() {
    this.#subject = null;
  }

  forget() {
    this.generation += 1;
    this.isLimited = false;
    this.streamRights = [];
    this.role = null;
    this.#issuable = null;
    this.#everywhere = null;
    this.#subject = null;
  }

  /** Returns why a request of `REQUESTS` would be refused, or null. A request of the kind of the page's subject is about that subject. */
  refusalOf(request) {
    return this.#everywhere?.reasonFor(request) ?? this.#subject?.refusals.reasonFor(request) ?? null;
  }

  /** Returns why a `GET` or `HEAD` would be refused, or null if only the node can tell. */
  refusalOfRead(method, target) {
    const [pathname, query] = target.split("?");
    const everywhere = this.#everywhere?.findRead(method, pathname) ?? null;
    if (everywhere !== null) return everywhere.reason;
    const found = this.#subject?.refusals.findRead(method, pathname) ?? null;
    if (found === null) return null;
    const name = this.#subject.kind === "root" ? (new URLSearchParams(query).get("root") ?? "") : found.name;
    return name === this.#subject.name ? found.reason : null;
  }
}

class Refusals {
  #reasons;
  /** `{ method, pattern, reason }` for each request that only reads. */
  #reads;

  /** `reasons` is by request. */
  constructor(reasons) {
    this.#reasons = reasons;
    this.#reads = Object.entries(reasons).flatMap(([request, reason]) => {
      const [method, path] = request.split(" ");
      return method === "GET" || method === "HEAD" ? [{ method, pattern: patternOf(path), reason }] : [];
    });
  }

  reasonFor(request) {
    return this.#reasons[request] ?? null;
  }

  /** Returns the `reason` for a refused read, and the first `name` in its path, or null. */
  findRead(method, pathname) {
    const found = this.#reads.find((each) => each.method === method && each.pattern.test(pathname));
    if (found === undefined) return null;
    const [, name = ""] = found.pattern.exec(pathname);
    return { reason: found.reason, name: decodeURIComponent(name) };
  }
}

/** Captures each parameter of the path. Only a stream's name has slashes. */
function patternOf(path) {
  return path === STREAM ? STREAM_PATH : new RegExp(`^${path.replace("/{name}", "(/.*)").replace(/\{\w+\}/g, "([^/]*)")}$`, "s");
}

export const permissions = new Permissions();
