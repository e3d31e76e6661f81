/** What is stored in place of a token's secret. The secret is 32 random bytes, so a fast hash is enough. */
import { createHash, timingSafeEqual } from "node:crypto";

export function verifierOf(secret: Uint8Array): string {
  return createHash("sha256").update("picomq-access-token").update(secret).digest("hex");
}

export function isSecretOf(verifier: string, secret: Uint8Array): boolean {
  return timingSafeEqual(Buffer.from(verifier), Buffer.from(verifierOf(secret)));
}
