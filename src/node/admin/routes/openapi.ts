/** Serves the OpenAPI documents. */
import { Type as t } from "@sinclair/typebox";
import { Elysia } from "elysia";
import { version } from "../../../../package.json";
import { exchangeOf } from "../http/api-request.ts";
import { adminResponse } from "../http/responses.ts";
import { requires } from "../http/route-permissions.ts";
import { response } from "../schemas/response-schema.ts";
import type { AdminService } from "../service/admin-service.ts";

const OpenApi = t.Object(
  { openapi: t.String({ description: "OpenAPI version" }), info: t.Object({}), paths: t.Object({}) },
  { $id: "OpenApi" },
);

const RESPONSES = {
  200: response(OpenApi, "An OpenAPI document", { openapi: "3.1.0", info: { title: "PicoMQ", version }, paths: {} }),
};

/** Builds a document that names another listener. Its URL is null if it is off, or has not started yet. */
type Builder = (listenerUrl: string | null) => Promise<unknown>;

export function documentRoutes(
  source: Pick<AdminService, "picoUrl" | "durableStreamsUrl">,
  builders: { readonly admin: Builder; readonly pico: Builder },
) {
  const adminText = cachedText(builders.admin);
  const picoText = cachedText(builders.pico);

  return new Elysia({ tags: ["Description"] })
    .get("/openapi.json", async ({ request }) => respond(request, await adminText(source.durableStreamsUrl())), {
      ...requires("open"),
      response: RESPONSES,
      detail: {
        summary: "Get this OpenAPI document",
        description: "Describes every route of this listener and both stream protocols in OpenAPI 3.1. The explorer at `/docs` shows it.",
      },
    })
    .get("/openapi/pico.json", async ({ request }) => respond(request, await picoText(source.picoUrl())), {
      ...requires("open"),
      response: RESPONSES,
      detail: {
        summary: "Get the OpenAPI document of the Pico listener",
        description: "Describes the Pico protocol at the paths of its own port. Generate an application's client from this document.",
      },
    });
}

/** Building a document blocks the event loop for milliseconds. The cache keeps a burst of requests from delaying appends. */
function cachedText(build: Builder): (listenerUrl: string | null) => Promise<string> {
  let cached: { readonly url: string | null; readonly text: Promise<string> } | null = null;
  return (url) => {
    if (cached === null || cached.url !== url) cached = { url, text: build(url).then((document) => JSON.stringify(document)) };
    return cached.text;
  };
}

function respond(request: Request, text: string): Response {
  return adminResponse(exchangeOf(request), 200, text, { "content-type": "application/json" });
}
