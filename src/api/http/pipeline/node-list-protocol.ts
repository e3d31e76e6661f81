/** Adds to a stream protocol what lets a client go on at another node: the list of nodes, and the check that it is in the right cluster. */
import { unavailable } from "../../../lib/errors.ts";
import type { ListenerKind } from "../../../services/ownership/router.ts";
import { subcode } from "../../../wire/error-subcodes.ts";
import { CLUSTER_HEADER, formatNodeList, formatNodeStatus, NO_NODES, NODES_HEADER, type NodeList } from "../../../wire/node-list.ts";
import { RELAYED_HEADER } from "../proxy/headers.ts";
import type { RouteLookup } from "../proxy/resender.ts";
import { type Exchange, isReadinessProbe } from "../server/exchange.ts";
import type { ProtocolContext } from "./context.ts";
import type { PipelineProtocol } from "./pipeline.ts";

const WAIT_PARAMETER = /(^|&)(live=long-poll(&|$)|waitMs=[1-9])/;
const WRONG_CLUSTER = "this node belongs to another cluster than the client's; if that cluster has been replaced, restart the client";

export function withNodeList(
  { directory, access }: ProtocolContext,
  listener: ListenerKind,
  routeOf: RouteLookup,
  protocol: PipelineProtocol,
): PipelineProtocol {
  if (directory === undefined) return protocol;

  const describeCluster = (exchange: Exchange, response: Response): void => {
    if (isReadinessProbe(exchange)) {
      setExposed(exchange, response, CLUSTER_HEADER, formatNodeStatus(directory.status));
      return;
    }
    if (exchange.headers[CLUSTER_HEADER] !== undefined) setExposed(exchange, response, CLUSTER_HEADER, directory.cluster);
    const list = listFor(exchange);
    if (list !== null) setExposed(exchange, response, NODES_HEADER, formatNodeList(list));
  };
  const listFor = (exchange: Exchange): NodeList | null => {
    const knownVersion = knownVersionOf(exchange);
    if (knownVersion === null || (access !== "auth_off" && exchange.grant === null) || isForOtherCluster(exchange)) return null;
    return directory.listFor(listener, knownVersion);
  };
  /** The list would come only at the end of the wait, and never if this node is lost before then. */
  const wouldWaitWithoutList = (exchange: Exchange): boolean =>
    exchange.headers[NODES_HEADER] === NO_NODES &&
    listFor(exchange) !== null &&
    (WAIT_PARAMETER.test(exchange.rawQuery) || routeOf(exchange)?.isPoll === true);
  const isForOtherCluster = ({ headers }: Exchange): boolean => (headers[CLUSTER_HEADER] ?? directory.cluster) !== directory.cluster;

  return {
    ...protocol,
    authorize(exchange) {
      // This comes first, because a client would take the 401 for its token as final.
      if (isForOtherCluster(exchange)) throw unavailable(WRONG_CLUSTER, { details: subcode("wrong_cluster") });
      return protocol.authorize(exchange);
    },
    handle: (exchange) => (wouldWaitWithoutList(exchange) ? redirectToItself(exchange) : protocol.handle(exchange)),
    beforeSend(exchange, response) {
      protocol.beforeSend?.(exchange, response);
      describeCluster(exchange, response);
    },
  };
}

/** A location that is only a query stays right behind a proxy that rewrites paths. */
function redirectToItself({ rawQuery }: Exchange): Response {
  return new Response(null, { status: 307, headers: { location: `?${rawQuery}`, "cache-control": "no-store" } });
}

/** Returns null if the client gets no list. */
function knownVersionOf({ headers, forwarded }: Exchange): string | null {
  // The node that the client has reached decides what to name.
  if (forwarded !== null || headers[RELAYED_HEADER] !== undefined) return null;
  // A web page could not ask without a preflight for each URL.
  const isFromPage = headers.origin !== undefined || headers["sec-fetch-site"] !== undefined;
  return headers[NODES_HEADER] ?? (isFromPage ? NO_NODES : null);
}

function setExposed({ allowOrigin }: Exchange, { headers }: Response, name: string, value: string): void {
  headers.set(name, value);
  if (allowOrigin !== null) headers.append("access-control-expose-headers", name);
}
