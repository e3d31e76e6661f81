/** Turns the signature of a request into the grant of the token whose keys made it. */

import type { Clock } from "../../../lib/clock.ts";
import { deriveSigningKey } from "../../../lib/encoding/sigv4.ts";
import type { Authenticator } from "../../../services/auth/authenticator.ts";
import type { Grant } from "../../../services/auth/grant.ts";
import { SQS_AUDIENCE, sqsKeysOf } from "../../../services/auth/sqs-keys.ts";
import type { Exchange } from "../../http/server/exchange.ts";
import { SqsError } from "../wire/errors.ts";
import { isSignedWith, SignatureReader } from "../wire/signature.ts";

const KEYS_REMEDY = "Get the keys of a token with pico auth sqs-keys.";

export class SignatureAuthenticator {
  /** The signing key that last verified a request. Deriving one takes five HMACs, and it changes once a day. */
  readonly #signingKeys = new WeakMap<Grant, { readonly scope: string; readonly key: Uint8Array }>();
  readonly #reader = new SignatureReader();

  constructor(
    private readonly authenticator: Authenticator,
    private readonly clock: Clock,
  ) {}

  /** The signature covers the body. `readBody` is called only if the request names a token that exists. */
  async authenticate(exchange: Exchange, readBody: () => Promise<Uint8Array>): Promise<Grant> {
    const { authenticator } = this;
    if (/^bearer /i.test(exchange.headers.authorization ?? "")) {
      const problem = "SQS requests must be signed, and take no bearer token, whether of this cluster or of an OpenID Connect provider.";
      throw new SqsError("IncompleteSignature", `${problem} ${KEYS_REMEDY}`);
    }
    const signature = this.#reader.read(exchange, this.clock.nowMs());
    if (signature === null) {
      const anonymous = authenticator.anonymous(SQS_AUDIENCE);
      if (anonymous !== null) return anonymous;
      throw new SqsError("MissingAuthenticationToken", `This server requires signed requests. ${KEYS_REMEDY}`);
    }
    const { tokenId, scope } = signature.signer;
    const grant = tokenId === null ? null : await authenticator.unverifiedGrantOf(tokenId);
    if (grant === null || grant.token === null) {
      throw new SqsError("InvalidClientTokenId", `The access key is unknown, or its token is revoked or expired. ${KEYS_REMEDY}`);
    }
    const known = this.#signingKeys.get(grant);
    const key =
      known?.scope === scope ? known.key : deriveSigningKey(sqsKeysOf(authenticator.clusterSecret, grant.token).secretAccessKey, scope);
    if (!isSignedWith(key, signature, exchange, await readBody())) {
      const advice = "Check the secret access key, and that no proxy changes the Host header.";
      throw new SqsError("SignatureDoesNotMatch", `The signature does not match the request. ${advice}`);
    }
    if (key !== known?.key) this.#signingKeys.set(grant, { scope, key });
    grant.checkValid();
    if (grant.scope.audiences.includes(SQS_AUDIENCE)) return grant;
    throw grant.refusal(`is not valid for SQS; use one whose audiences include ${SQS_AUDIENCE}`);
  }
}
