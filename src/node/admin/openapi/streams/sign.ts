/** The OpenAPI description of `/_sys/sign`, which both stream protocols serve. */
import { Type as t } from "@sinclair/typebox";
import { OPERATION_GROUPS } from "../../../../lib/auth/scope.ts";
import { SIGNED_TOKEN_SECONDS_DEFAULT, SIGNED_TOKEN_SECONDS_MAX } from "../../../../lib/limits.ts";
import { OneOf, Timestamp } from "../../../../wire/schemas/parts.ts";
import type { SharedRoute, StreamOperation } from "./shared.ts";

const CLOSED = { additionalProperties: false } as const;

const SignRequest = t.Object(
  {
    streams: t.Optional(
      t.Array(t.Union([t.String(), t.Object({ prefix: t.String() }, CLOSED), t.Object({ exact: t.String() }, CLOSED)]), {
        minItems: 1,
        description: "Names of streams and topics, or prefixes. Required unless `payload` is given",
      }),
    ),
    payload: t.Optional(
      t.String({ description: "The `url` of a record's payload. The token then allows only a `GET` of it, as `access_token`" }),
    ),
    ops: t.Optional(
      t.Array(OneOf([...OPERATION_GROUPS.stream.read, ...OPERATION_GROUPS.stream.write], "An operation"), {
        minItems: 1,
        description: "By default read, and head if the caller has it",
      }),
    ),
    ttlSeconds: t.Optional(t.Integer({ minimum: 1, maximum: SIGNED_TOKEN_SECONDS_MAX, default: SIGNED_TOKEN_SECONDS_DEFAULT })),
  },
  { ...CLOSED, $id: "SignRequest" },
);

const SignedToken = t.Object(
  { token: t.String({ description: "For `?access_token=`, or as a bearer token" }), expiresAtMs: Timestamp("When it expires") },
  { $id: "SignedToken" },
);

export function signOperation(path: string, { tag, responses, tooLarge, badRequest }: SharedRoute): StreamOperation {
  const { 404: _found, 412: _unconditional, 307: _local, ...shared } = responses;
  const spec: StreamOperation["spec"] = {
    tag,
    summary: "Sign a short-lived token",
    description:
      "Returns a token for a part of the caller's scope, which a web page can put into a URL. Nothing is stored. It ends when it expires, or when the caller's token is revoked.",
    body: {
      description: "What the token allows, and for how long",
      isRequired: true,
      contents: { "application/json": { schema: SignRequest, example: { streams: ["/chat/42"], ops: ["read"], ttlSeconds: 600 } } },
    },
    responses: {
      ...shared,
      200: {
        description: "The signed token",
        schema: SignedToken,
        example: { token: "HEADER.CLAIMS.SIGNATURE", expiresAtMs: 1_760_000_600_000 },
      },
      400: badRequest("this node runs without --auth required, so its URLs need no token"),
      413: tooLarge,
    },
  };
  return { path, method: "POST", spec };
}
