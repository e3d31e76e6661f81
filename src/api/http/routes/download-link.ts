/**
 * `POST /_sys/download-link`, for the dashboard. A link cannot send a header, and a script could neither hold a large payload nor follow
 * its redirect to the bucket. The link has the credential that a redirect of the same request would get, so it also serves a token that
 * may not sign.
 */
import { Type as t } from "@sinclair/typebox";
import { PAYLOADS_PATH } from "../../../domain/claim-check.ts";
import { readPayloadPath, requirePayload } from "../access/payload-access.ts";
import { onNamedStreams } from "../access/permissions.ts";
import { audienceOf } from "../access/request-authenticator.ts";
import { invalid } from "./framework/operation-spec.ts";
import { type RouteFamily, routeOf } from "./framework/route.ts";

const FAMILY = { listeners: ["pico"], parameters: {}, isInternal: true } as const;

const EXAMPLE_URL = `${PAYLOADS_PATH}/PATH`;

const downloadLink = routeOf(FAMILY)({
  method: "POST",
  path: "/_sys/download-link",
  isRepeatable: true,
  permission: onNamedStreams("view"),
  summary: "Get a link to a payload",
  description: "Returns the payload's `url` with an `access_token`, which is valid for long enough to start the download.",
  body: {
    description: "The `url` of a record's payload",
    schema: t.Object({ payload: t.String() }, { additionalProperties: false }),
    example: { payload: EXAMPLE_URL },
  },
  responses: {
    200: { description: "The link", schema: t.Object({ url: t.String() }), example: { url: `${EXAMPLE_URL}?access_token=TOKEN` } },
    400: invalid("payload must be the url of a record's payload"),
  },
  async handle({ protocol, context, exchange, body }) {
    const { payload } = await body();
    const path = readPayloadPath(payload);
    const { access } = context;
    if (access === "auth_off" || exchange.grant === null) return { url: payload };
    await requirePayload(context, exchange.grant, path);
    const rawQuery = payload.includes("?") ? payload.slice(payload.indexOf("?") + 1) : "";
    const download = { ...exchange, method: "GET", rawPath: `${PAYLOADS_PATH}/${path}`, rawQuery };
    return { url: await access.redirectTarget(download, audienceOf(protocol.listener, exchange)) };
  },
});

export const DOWNLOAD_LINK_ROUTES: RouteFamily = { ...FAMILY, routes: [downloadLink] };
