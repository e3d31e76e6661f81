/** `GET /_sys/ready`, in both protocols: the readiness probe for a load balancer that cannot reach the admin listener. */
import { Type as t } from "@sinclair/typebox";
import { READY_PATH } from "../../../wire/node-list.ts";
import { type RouteFamily, routeOf } from "./framework/route.ts";

const Readiness = t.Object({ ready: t.Boolean({ description: "Whether the node should be sent requests" }) });

const FAMILY = { listeners: ["pico", "durableStreams"], parameters: {} } as const;

const ready = routeOf(FAMILY)({
  method: "GET",
  path: READY_PATH,
  permission: "open",
  summary: "Check that the node is ready",
  description: "For load balancers. It needs no token, and has the status of the admin listener's `/ready` without its details.",
  responses: {
    200: { description: "The node is ready", schema: Readiness, example: { ready: true } },
    503: { description: "The node is starting, stopping or cut off from the store", schema: Readiness, example: { ready: false } },
  },
  handle({ context, respond }) {
    const isReady = context.isReady();
    return respond(isReady ? 200 : 503, { ready: isReady });
  },
});

export const READY_ROUTES: RouteFamily = { ...FAMILY, routes: [ready] };
