/** All routes of the admin API, one Elysia plugin per resource. */

import { type AnyElysia, Elysia } from "elysia";
import { COMMON_FAILURES } from "../openapi/error-responses.ts";
import type { AdminService } from "../service/admin-service.ts";
import { activityRoutes } from "./activity.ts";
import { auditRoutes } from "./audit.ts";
import { catalogRoutes } from "./catalog.ts";
import { clusterRoutes } from "./cluster.ts";
import { filesRoutes } from "./files.ts";
import { gcRoutes } from "./gc.ts";
import { healthRoutes } from "./health.ts";
import { historyRoutes } from "./history.ts";
import { identityRoutes } from "./identity.ts";
import { memoryRoutes } from "./memory.ts";
import { metricsRoutes } from "./metrics.ts";
import { nodeRoutes } from "./nodes.ts";
import { documentRoutes } from "./openapi.ts";
import { outboxRoutes } from "./outbox.ts";
import { refusalRoutes } from "./refusals.ts";
import { scrubRoutes } from "./scrub.ts";
import { settingRoutes } from "./settings.ts";
import { signInRoutes } from "./sign-in.ts";
import { spaceRoutes } from "./space.ts";
import { streamRoutes } from "./streams.ts";
import { tokenRoutes } from "./tokens.ts";
import { transactionRoutes } from "./transactions.ts";
import { transferRoutes } from "./transfers.ts";
import { warningRoutes } from "./warnings.ts";

/** The `routes` property of the result lists the method and path of every route that is served. */
export function adminRoutes(source: AdminService): AnyElysia {
  const app: AnyElysia = new Elysia()
    .guard({ response: COMMON_FAILURES })
    .use(healthRoutes(source))
    .use(clusterRoutes(source))
    .use(nodeRoutes(source))
    .use(transferRoutes(source))
    .use(catalogRoutes(source))
    .use(spaceRoutes(source))
    .use(streamRoutes(source))
    .use(settingRoutes())
    .use(identityRoutes(() => app))
    .use(refusalRoutes(source))
    .use(tokenRoutes(source))
    .use(signInRoutes(source))
    .use(scrubRoutes(source))
    .use(gcRoutes(source))
    .use(filesRoutes(source))
    .use(transactionRoutes(source))
    .use(outboxRoutes(source))
    .use(activityRoutes(source))
    .use(memoryRoutes(source))
    .use(warningRoutes(source))
    .use(auditRoutes(source))
    .use(historyRoutes(source))
    .use(metricsRoutes(source))
    .use(
      documentRoutes(source, {
        admin: async (url) => (await import("../openapi/document.ts")).openApiDocument(app, url),
        pico: async (url) => (await import("../openapi/document.ts")).picoDocument(url),
      }),
    );
  return app;
}
