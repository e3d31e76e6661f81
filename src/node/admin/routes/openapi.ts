/** Serves the OpenAPI document. */
import { Type as t } from "@sinclair/typebox";
import { Elysia } from "elysia";
import { exchangeOf } from "../http/api-request.ts";
import { adminResponse } from "../http/responses.ts";
import { requires } from "../http/route-permissions.ts";
import { response } from "../schemas/response-schema.ts";
import type { AdminService } from "../service/admin-service.ts";

const OpenApi = t.Object(
  { openapi: t.String({ description: "OpenAPI version" }), info: t.Object({}), paths: t.Object({}) },
  { $id: "OpenApi" },
);

export function documentRoutes(
  source: Pick<AdminService, "durableStreamsUrl">,
  buildDocument: (durableStreamsUrl: string | null) => Promise<unknown>,
) {
  // Building the document blocks the event loop for milliseconds. The cache keeps a burst of requests from delaying appends.
  let cached: { readonly url: string | null; readonly text: Promise<string> } | null = null;
  function documentText(): Promise<string> {
    const url = source.durableStreamsUrl();
    if (cached === null || cached.url !== url) cached = { url, text: buildDocument(url).then((document) => JSON.stringify(document)) };
    return cached.text;
  }

  return new Elysia({ tags: ["Description"] }).get(
    "/openapi.json",
    async ({ request }) => adminResponse(exchangeOf(request), 200, await documentText(), { "content-type": "application/json" }),
    {
      ...requires("open"),
      response: {
        200: response(OpenApi, "An OpenAPI document", { openapi: "3.1.0", info: { title: "PicoMQ", version: "0.4.0" }, paths: {} }),
      },
      detail: {
        summary: "Get this OpenAPI document",
        description: "Describes every route of this listener and both stream protocols in OpenAPI 3.1. The explorer at `/docs` shows it.",
      },
    },
  );
}
