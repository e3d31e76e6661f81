/**
 * The dashboard's routes. They are in the URL fragment, so links can be shared and the back button works:
 *
 *   #/                                      overview
 *   #/streams?prefix=/a/&search=b&cursor=…  list of streams; `flat=1` shows no folders, and `sort=-size` sorts any list
 *   #/streams/orders/1?view=live&from=100   one stream or topic; each part of its name is percent-encoded
 *   #/streams/orders?segment=3              one segment or partition of a topic
 *   #/streams/orders?view=records&position=…   one page of a topic's records
 *   #/streams/orders?text=lyon&since=…      a search; it also takes `key`, `header` and `until`
 *   #/queues?prefix=a&cursor=…              list of work queues; `id=order-7` finds that job in them
 *   #/queues/emails                         one queue; its whole name is percent-encoded
 *   #/queues/emails?tab=dead&search=lyon    one tab of its jobs, with a search
 *   #/queues/emails?tab=dead&error=…        the dead letters whose error has this pattern
 *   #/queues/emails?view=settings           its `keys`, `charts`, `schedules` or `settings`
 *   #/queues/emails?job=…                   the page of one job, by its reference; `died=MS` shows the record of that death
 *   #/groups?prefix=a&cursor=…              list of consumer groups
 *   #/groups/billing                        one group; its whole name is percent-encoded
 *   #/subscriptions?cursor=…                list of subscriptions
 *   #/subscriptions/indexer?root=/v1        one subscription
 *   #/tokens                                list of tokens
 */

const STREAM_VIEWS = ["records", "live", "append", "consumers", "details"];
const QUEUE_VIEWS = ["keys", "charts", "schedules", "settings"];
const FILTER_PARAMETERS = ["text", "key", "header", "since", "until"];

/** Encodes a stream name as a request path. Throws for `.` and `..` segments, which a browser would resolve to another name. */
export function encodeName(name) {
  if (hasDotSegment(name)) throw new Error(`invalid stream name ${name}: a segment cannot be . or ..`);
  return name.split("/").map(encodeURIComponent).join("/");
}

const hasDotSegment = (name) => name.split("/").some((segment) => segment === "." || segment === "..");

export function streamHref(name, parameters = {}) {
  return `#/streams${encodeName(name)}${encodeQuery(parameters)}`;
}

export function streamsHref(parameters = {}) {
  return `#/streams${encodeQuery(parameters)}`;
}

export function queueHref(name, parameters = {}) {
  return `#/queues/${encodeURIComponent(name)}${encodeQuery(parameters)}`;
}

export function queuesHref(parameters = {}) {
  return `#/queues${encodeQuery(parameters)}`;
}

export function groupHref(name) {
  return `#/groups/${encodeURIComponent(name)}`;
}

export function groupsHref(parameters = {}) {
  return `#/groups${encodeQuery(parameters)}`;
}

export function subscriptionHref({ root, id }) {
  return `#/subscriptions/${encodeURIComponent(id)}${encodeQuery({ root })}`;
}

export function subscriptionsHref(parameters = {}) {
  return `#/subscriptions${encodeQuery(parameters)}`;
}

/** Leaves out the parameters that have no value. An array repeats its parameter. */
export function encodeQuery(parameters) {
  const pairs = Object.entries(parameters).flatMap(([name, values]) => [values].flat().map((value) => [name, value]));
  const given = pairs.filter(([, value]) => value !== null && value !== undefined && value !== "");
  return given.length === 0 ? "" : `?${new URLSearchParams(given)}`;
}

/** Parses a URL fragment. `page` is `unknown` if no route matches. A stream's `view` is null for the page's first tab. */
export function parseRoute(hash) {
  const [path, query = ""] = splitOnce(hash.replace(/^#/, "") || "/", "?");
  const parameters = new URLSearchParams(query);
  if (path === "/") return { page: "overview" };
  if (path === "/tokens") return { page: "tokens" };
  const list = /^\/(streams|subscriptions|queues|groups)\/?$/.exec(path)?.[1];
  const [prefix, cursor, search, sort, root] = ["prefix", "cursor", "search", "sort", "root"].map((name) => parameters.get(name) ?? "");
  if (list === "groups") return { page: list, prefix, cursor, sort };
  if (list === "queues") return { page: list, prefix, search, cursor, sort, id: parameters.get("id") ?? "" };
  if (list === "subscriptions") return { page: list, cursor, sort };
  if (path.startsWith("/subscriptions/")) {
    const id = decodeOrNull(path.slice("/subscriptions/".length));
    return id === null ? { page: "unknown", path } : { page: "subscription", name: `${root} ${id}`, root, id };
  }
  if (list === "streams") return { page: list, prefix, cursor, search, sort, isFlat: parameters.get("flat") === "1" };
  const [, page, encodedName] = /^\/(group|queue)s\/(.*)$/s.exec(path) ?? [];
  if (page !== undefined) {
    const name = decodeOrNull(encodedName);
    if (name === null) return { page: "unknown", path };
    if (page === "group") return { page, name };
    const tab = parameters.get("tab") ?? "";
    const error = tab === "dead" ? (parameters.get("error") ?? "") : "";
    const view = QUEUE_VIEWS.find((each) => each === parameters.get("view")) ?? "jobs";
    const job = parameters.get("job") ?? "";
    const died = job === "" ? null : parseOffset(parameters.get("died"));
    return { page, name, view, tab, search: search.trim(), error, job, died };
  }
  if (!path.startsWith("/streams/")) return { page: "unknown", path };
  const name = decodeOrNull(path.slice("/streams".length));
  if (name === null || hasDotSegment(name)) return { page: "unknown", path };
  const view = parameters.get("view");
  const [segment, from] = [parseOffset(parameters.get("segment")), parseOffset(parameters.get("from"))];
  const position = parameters.get("position");
  const route = { page: "stream", name, segment, view: STREAM_VIEWS.includes(view) ? view : null, from, ...(position && { position }) };
  if (!FILTER_PARAMETERS.some((parameter) => parameters.has(parameter))) return route;
  const filter = Object.fromEntries(FILTER_PARAMETERS.map((parameter) => [parameter, parameters.get(parameter) ?? ""]));
  return { ...route, filter };
}

/** Parses an offset entered by the user. Returns null if it is invalid. */
export function parseOffset(text) {
  return text !== null && /^\d{1,15}$/.test(text.trim()) ? Number(text) : null;
}

function decodeOrNull(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return null;
  }
}

function splitOnce(text, separator) {
  const at = text.indexOf(separator);
  return at < 0 ? [text] : [text.slice(0, at), text.slice(at + 1)];
}
