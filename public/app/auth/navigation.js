/** Which pages the token may see. */
import { permissions, REQUESTS } from "./permissions.js";

/** A page is of use if the token may send any of its requests. Without a list, a stream can still be opened by its name. */
const PAGE_REQUESTS = {
  overview: [REQUESTS.viewCluster, REQUESTS.listNodes],
  streams: [REQUESTS.listStreams, REQUESTS.readStream, REQUESTS.append],
  queues: [REQUESTS.listQueues],
  groups: [REQUESTS.listGroups],
  subscriptions: [REQUESTS.listSubscriptions],
  tokens: [REQUESTS.listTokens, REQUESTS.issueToken],
};

/** Every token may see a page that needs no request. */
export function maySee(page) {
  return PAGE_REQUESTS[page]?.some((request) => permissions.refusalOf(request) === null) ?? true;
}

/** Returns the link to the first page that the token may see, or null if that is the overview, or there is none. */
export function hrefInPlaceOfOverview() {
  const page = Object.keys(PAGE_REQUESTS).find(maySee) ?? "overview";
  return page === "overview" ? null : `#/${page}`;
}
