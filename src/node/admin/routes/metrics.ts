/** The Prometheus endpoint. */
import { Type as t } from "@sinclair/typebox";
import { Elysia } from "elysia";
import { grantOf } from "../http/api-request.ts";
import { requires } from "../http/route-permissions.ts";
import { response } from "../schemas/response-schema.ts";
import type { AdminService } from "../service/admin-service.ts";

/** The text format that every version of Prometheus reads. */
const CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8";

const EXAMPLE = `# HELP pico_appended_records_total Records appended
# TYPE pico_appended_records_total counter
pico_appended_records_total 2048
`;

export function metricsRoutes(source: AdminService) {
  return new Elysia({ tags: ["Node"] }).get(
    "/metrics",
    async ({ request, set }) => {
      const grant = grantOf(request);
      if (grant?.isConfined === true)
        throw grant.refusal("is limited to some streams, but the metrics name all groups; use a token without streams");
      set.headers["content-type"] = CONTENT_TYPE;
      return source.metrics();
    },
    {
      ...requires("cluster_read"),
      response: { 200: response(t.String(), "The metrics", EXAMPLE) },
      detail: {
        summary: "Get metrics for Prometheus",
        description:
          "Returns this node's counters, durations and states in the Prometheus text format. The number of series does not depend on the streams.",
      },
    },
  );
}
