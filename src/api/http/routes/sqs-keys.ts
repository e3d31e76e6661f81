/** `POST /_sys/sqs-keys`, in both protocols: returns the key pair with which SQS clients act as the caller's token. */
import { Type as t } from "@sinclair/typebox";
import { PicoError } from "../../../lib/errors.ts";
import { SQS_AUDIENCE, sqsKeysOf } from "../../../services/auth/sqs-keys.ts";
import { subcode } from "../../../wire/error-subcodes.ts";
import { invalid } from "./framework/operation-spec.ts";
import { type RouteFamily, routeOf } from "./framework/route.ts";

const NO_AUTH = "this node runs without --auth required, so SQS clients may use any keys";

const SqsKeys = t.Object(
  {
    accessKeyId: t.String({ description: "For `AWS_ACCESS_KEY_ID`" }),
    secretAccessKey: t.String({ description: "For `AWS_SECRET_ACCESS_KEY`. It is as secret as the token" }),
  },
  { $id: "SqsKeys" },
);

const FAMILY = { listeners: ["pico", "durableStreams"], parameters: {} } as const;

const sqsKeys = routeOf(FAMILY)({
  method: "POST",
  path: "/_sys/sqs-keys",
  isRepeatable: true,
  // Any stored token may ask, since the keys allow no more than it does.
  permission: () => {},
  summary: "Get the SQS keys of the token",
  description:
    "The keys are derived from the token, so they are the same each time. They have its scope, and end when it expires or is revoked.",
  responses: {
    200: { description: "The key pair", schema: SqsKeys, example: { accessKeyId: "PICO6A6F6273", secretAccessKey: "SECRET" } },
    400: invalid(NO_AUTH),
  },
  handle({ context: { access }, exchange: { grant } }) {
    if (access === "auth_off" || grant === null) throw new PicoError("bad_request", NO_AUTH, { what: "path", ...subcode("auth_off") });
    if (grant.kind !== "stored" || grant.token === null) throw grant.refusal("has no SQS keys; use a token that was issued");
    if (!grant.scope.audiences.includes(SQS_AUDIENCE))
      throw grant.refusal(`has no SQS keys, because it lacks the audience ${SQS_AUDIENCE}`);
    return sqsKeysOf(access.authenticator.clusterSecret, grant.token);
  },
});

export const SQS_KEY_ROUTES: RouteFamily = { ...FAMILY, routes: [sqsKeys] };
