/** All routes of the admin API, one Elysia plugin per resource. */
import { type AnyElysia, Elysia } from "elysia";
import { activityRoutes } from "./activity-routes.ts";
import type { AdminSource } from "./admin-source.ts";
import { clusterRoutes } from "./cluster-routes.ts";
import { documentRoutes } from "./document-routes.ts";
import { gcRoutes } from "./gc-routes.ts";
import { healthRoutes } from "./health-routes.ts";
import { metricsRoutes } from "./metrics-routes.ts";
import { nodeRoutes } from "./node-routes.ts";
import { openApiDocument } from "./openapi-document.ts";
import { COMMON_FAILURES } from "./order-answers.ts";
import { scrubRoutes } from "./scrub-routes.ts";
import { streamRoutes } from "./stream-routes.ts";
import { transferRoutes } from "./transfer-routes.ts";

/** The `routes` property of the result lists the method and path of every route that is served. */
export function adminRoutes(source: AdminSource): AnyElysia {
  const app: AnyElysia = new Elysia()
    .guard({ response: COMMON_FAILURES })
    .use(healthRoutes(source))
    .use(clusterRoutes(source))
    .use(nodeRoutes(source))
    .use(transferRoutes(source))
    .use(streamRoutes(source))
    .use(scrubRoutes(source))
    .use(gcRoutes(source))
    .use(activityRoutes(source))
    .use(metricsRoutes(source))
    .use(documentRoutes(source, (durableStreamsUrl) => openApiDocument(app, durableStreamsUrl)));
  return app;
}
