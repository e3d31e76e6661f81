/** `POST /_sys/sign`, in both protocols: makes a short-lived token that a web page can put into a URL. */

import { Type as t } from "@sinclair/typebox";
import { STREAM_PERMISSIONS } from "../../../domain/auth/scope.ts";
import { SUBJECT_BYTES_MAX } from "../../../domain/auth/subject-header.ts";
import { PAYLOADS_PATH } from "../../../domain/claim-check.ts";
import { SIGNED_TOKEN_SECONDS_DEFAULT, SIGNED_TOKEN_SECONDS_MAX } from "../../../domain/limits.ts";
import type { JsonObject } from "../../../lib/encoding/json-value.ts";
import { isPicoError, PicoError } from "../../../lib/errors.ts";
import { subcode } from "../../../wire/error-subcodes.ts";
import { invalidMember } from "../../../wire/json-object.ts";
import { GROUP_MATCHER_KINDS, STREAM_MATCHER_KINDS } from "../../../wire/schemas/identity.ts";
import { OneOf, Timestamp } from "../../../wire/schemas/parts.ts";
import { Expecting, Omissible, readValue } from "../../../wire/schemas/read-value.ts";
import { limitsSchema } from "../../../wire/schemas/token-limits.ts";
import { readPayloadPath, requirePayload } from "../access/payload-access.ts";
import { audienceOf } from "../access/request-authenticator.ts";
import { invalid, TOO_LARGE } from "./framework/operation-spec.ts";
import { type RouteFamily, routeOf } from "./framework/route.ts";

const CLOSED = { additionalProperties: false } as const;
const STREAMS_EXPECTED = 'a list of names and prefixes, such as ["/chat/42", {"prefix": "/rooms/"}]';
const NO_AUTH = "this node runs without --auth required, so its URLs need no token";

const Matcher = Expecting(
  'a name, or a prefix such as {"prefix": "/rooms/"} or {"prefix": "/rooms/", "ops": ["view"]}',
  t.Union([t.String(), ...STREAM_MATCHER_KINDS]),
);

const GroupMatcher = Expecting('a name, or a prefix such as {"startsWith": "page-"}', t.Union([t.String(), ...GROUP_MATCHER_KINDS]));

const Subject = Expecting(
  `text of 1 to ${SUBJECT_BYTES_MAX} bytes, such as a user's id`,
  t.String({
    description: "Who holds the token. The server stamps it on each record that the token appends, as the header `pico-subject`",
  }),
  (value) => typeof value === "string" && value !== "" && value.isWellFormed() && Buffer.byteLength(value) <= SUBJECT_BYTES_MAX,
);

const SignRequest = t.Object(
  {
    streams: t.Optional(
      Expecting(
        STREAMS_EXPECTED,
        t.Array(Matcher, { minItems: 1, description: "Names of streams and topics, or prefixes. Required unless `payload` is given" }),
      ),
    ),
    payload: t.Optional(
      t.String({ description: "The `url` of a record's payload. The token then allows only a `GET` of it, as `access_token`" }),
    ),
    ops: Omissible(
      Expecting(
        `a list with at least one of ${STREAM_PERMISSIONS.join(", ")}`,
        t.Array(OneOf(STREAM_PERMISSIONS, "An operation"), { minItems: 1, description: "By default read, and head if the caller has it" }),
      ),
    ),
    consumerGroups: t.Optional(
      t.Array(GroupMatcher, {
        description:
          "The consumer groups that it may join, reset or delete, and the queues that it may use besides those whose names it covers. By default those of the caller",
      }),
    ),
    ttlSeconds: t.Optional(t.Integer({ minimum: 1, maximum: SIGNED_TOKEN_SECONDS_MAX, default: SIGNED_TOKEN_SECONDS_DEFAULT })),
    subject: t.Optional(Subject),
    limits: t.Optional(limitsSchema("The token's own limits on each node. It also counts against those of the caller")),
  },
  { ...CLOSED, $id: "SignRequest" },
);

const SignedToken = t.Object(
  { token: t.String({ description: "For `?access_token=`, or as a bearer token" }), expiresAtMs: Timestamp("When it expires") },
  { $id: "SignedToken" },
);

const FAMILY = { listeners: ["pico", "durableStreams"], parameters: {} } as const;

const sign = routeOf(FAMILY)({
  method: "POST",
  path: "/_sys/sign",
  isRepeatable: true,
  // Any token may ask. `Signer` checks that the new token allows no more than it does.
  permission: () => {},
  summary: "Sign a short-lived token",
  description:
    "Returns a token for a part of the caller's scope, which a web page can put into a URL. Nothing is stored. It ends when it expires, or when the caller's token is revoked.",
  body: {
    description: "What the token allows, and for how long",
    schema: SignRequest,
    example: { streams: ["/chat/42"], ops: ["view"], ttlSeconds: 600 },
  },
  responses: {
    200: {
      description: "The signed token",
      schema: SignedToken,
      example: { token: "HEADER.CLAIMS.SIGNATURE", expiresAtMs: 1_760_000_600_000 },
    },
    400: invalid(NO_AUTH),
    413: TOO_LARGE,
  },
  async handle({ protocol, context: { access }, exchange, body, uncheckedBody }) {
    const { grant } = exchange;
    if (access === "auth_off" || grant === null) {
      await checkRequestForStreams(uncheckedBody);
      throw new PicoError("bad_request", NO_AUTH, { what: "path", ...subcode("auth_off") });
    }
    const { streams, payload, ops = null, consumerGroups, subject, limits, ttlSeconds = SIGNED_TOKEN_SECONDS_DEFAULT } = await body();
    const audience = audienceOf(protocol.listener, exchange);
    const ttlMs = ttlSeconds * 1000;
    if (payload !== undefined) {
      if ((streams ?? ops ?? consumerGroups ?? subject ?? limits) !== undefined)
        throw invalidMember("payload", "the only member apart from ttlSeconds", payload);
      const path = readPayloadPath(payload);
      await requirePayload(protocol.context, grant, path);
      // The Durable Streams listener serves no payloads.
      return access.signDownload(grant, audience === "durable_streams" ? "pico" : audience, `${PAYLOADS_PATH}/${path}`, ttlMs);
    }
    if (streams === undefined) throw invalidMember("streams", STREAMS_EXPECTED, streams);
    return access.signer.sign(grant, {
      streams: streams.map(toMatcher),
      consumerGroups: consumerGroups?.map(toMatcher),
      ops: ops === null ? null : [...new Set(ops)],
      ttlMs,
      audience,
      subject,
      limits,
    });
  },
});

function toMatcher<Kind extends object>(item: string | Kind): Kind | { exact: string } {
  return typeof item === "string" ? { exact: item } : item;
}

/**
 * Clients go on without a token if auth is off, so a mistake would otherwise show only in production. Only a request that names streams is
 * checked, because released clients go on after any request for a payload.
 */
async function checkRequestForStreams(readBody: () => Promise<JsonObject>): Promise<void> {
  const document = await readBody().catch((error: unknown) => {
    if (isPicoError(error)) return null;
    throw error;
  });
  if (document?.streams !== undefined) readValue(SignRequest, document, "the body");
}

export const SIGN_ROUTES: RouteFamily = { ...FAMILY, routes: [sign] };
