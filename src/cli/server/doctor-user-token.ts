/** `pico doctor --user-token`: reads the token of a provider's user, and starts its checks. */

import type { Scope } from "../../domain/auth/scope.ts";
import { parseToken } from "../../domain/auth/token-format.ts";
import { PicoError } from "../../lib/errors.ts";
import type { Settings } from "../../node/config/settings.ts";
import type { Finding } from "../../node/ops/doctor/finding.ts";
import { checkUserToken } from "../../node/ops/doctor/user-token.ts";
import { namesIssuer } from "../../services/auth/oidc/access-token.ts";
import { claimedSignerOf, hasOtherAlgorithm, isSignedToken } from "../../services/auth/signed-token.ts";
import { showScope } from "../../wire/schemas/identity.ts";
import type { RawValue } from "../framework/flag-values.ts";
import type { ProgramProcess } from "../framework/program-process.ts";
import { promptSecret } from "../framework/secret-prompt.ts";
import { readInputText } from "../framework/text-file.ts";
import { describeScope } from "../output/scope-line.ts";

/** Returns null if the user has interrupted the prompt. Throws `settings`, with a message that never has the token. */
export async function startUserTokenChecks(
  given: RawValue,
  settings: Settings,
  self: ProgramProcess,
): Promise<AsyncIterable<Finding> | null> {
  const oidc = settings.auth?.oidc;
  if (oidc === undefined) throw invalid("needs --oidc-issuer; pass the same flags and environment as to pico serve");
  const input = given.text === "-" ? await readSecret(self) : given.text;
  if (input === null) return null;
  const token = input.trim().replace(/^Bearer\s+/i, "");
  if (token === "") throw invalid("got no token; pass the user's access token, or - to read it from stdin");
  const isOwnSigned = isSignedToken(token) && claimedSignerOf(token) !== undefined && !hasOtherAlgorithm(token) && !namesIssuer(token);
  if (isOwnSigned || parseToken(token) !== null) {
    throw invalid(`got a ${isOwnSigned ? "signed" : "stored"} token, not a provider's; check that with pico auth status`);
  }
  return checkUserToken(token, { settings, oidc, clock: self.clock, describeScope: (scope: Scope) => describeScope(showScope(scope)) });
}

async function readSecret(self: ProgramProcess): Promise<string | null> {
  return self.input.isTerminal ? promptSecret(self, "token: ") : ((await readInputText(self.input)) ?? "");
}

function invalid(problem: string): PicoError {
  return new PicoError("settings", `--user-token ${problem}`, { flag: "--user-token" });
}
