/** Checks the access token of a provider's user with the code of a node, against the stored tokens in the node's database. */
import type { OidcSettings } from "../../../domain/auth/oidc-settings.ts";
import type { Scope } from "../../../domain/auth/scope.ts";
import { providerConnection } from "../../../io/provider-connection.ts";
import type { SqlStore } from "../../../io/sql/sql-store.ts";
import type { Clock } from "../../../lib/clock.ts";
import { isPicoError, messageOf } from "../../../lib/errors.ts";
import { silentLogger } from "../../../lib/telemetry/log.ts";
import type { View } from "../../../metadata/state/view.ts";
import { Accounts } from "../../../services/auth/accounts.ts";
import type { Grant, GrantSource } from "../../../services/auth/grant.ts";
import { type AccessToken, claimedExpiryOf, readAccessToken } from "../../../services/auth/oidc/access-token.ts";
import { OidcUsers } from "../../../services/auth/oidc/oidc-users.ts";
import { ProviderKeys } from "../../../services/auth/oidc/provider-keys.ts";
import { quote } from "../../../services/auth/oidc/quote.ts";
import type { Settings } from "../../config/settings.ts";
import { checkDatabase } from "./database.ts";
import type { Finding } from "./finding.ts";
import { replayLog } from "./metadata.ts";
import { checkOidc } from "./oidc.ts";
import { openDatabaseReadOnly } from "./read-only.ts";

const TOKEN = "user's token";
const RIGHTS = "user's rights";

export interface UserTokenDeps {
  readonly settings: Settings;
  readonly oidc: OidcSettings;
  readonly clock: Clock;
  readonly describeScope: (scope: Scope) => string;
}

/** A `fail` means that a node would refuse the token. */
export async function* checkUserToken(text: string, deps: UserTokenDeps): AsyncGenerator<Finding, void, undefined> {
  const { settings, oidc, clock } = deps;
  yield* await checkOidc(oidc, clock);
  // A token has often expired by the time it reaches an operator, who needs to know what else is wrong with it.
  const expiresAtMs = claimedExpiryOf(text) ?? Number.POSITIVE_INFINITY;
  const checkedAtMs = Math.min(clock.nowMs(), expiresAtMs - 1);
  if (clock.nowMs() >= expiresAtMs) {
    const detail = `the token expired at ${new Date(expiresAtMs).toISOString()}; get a new one. The other checks ignore that`;
    yield { level: "fail", what: TOKEN, detail };
  }

  await using opened = new AsyncDisposableStack();
  const stopping = opened.adopt(new AbortController(), (controller) => controller.abort()).signal;
  const keys = new ProviderKeys(oidc.issuer, { clock, connection: providerConnection, log: silentLogger, stopping });
  let user: AccessToken;
  try {
    user = readAccessToken(text, oidc, checkedAtMs);
    await keys.verify(text, user.issuedAtMs);
  } catch (error) {
    yield toFailure(TOKEN, error);
    return;
  }
  yield { level: "ok", what: TOKEN, detail: describeUser(user, oidc) };

  const view = await readView(settings, clock, opened);
  if (typeof view === "string") {
    const detail = `the stored tokens cannot be read: ${view}; pass the node's --data-dir or --meta-url`;
    yield { level: "warn", what: RIGHTS, detail, unchecked: "the user's rights" };
    return;
  }
  const source: GrantSource = { nowMs: () => clock.nowMs(), token: (id) => view.token(id), watch: () => () => {} };
  const accounts = new Accounts(clock, () => view.tokens());
  const users = new OidcUsers(oidc, keys, { metadata: { view }, source, accounts, awaitView: async () => false, forgetUsers: () => {} });
  try {
    yield* describeRights(await users.grantFor(user), deps);
  } catch (error) {
    yield toFailure(RIGHTS, error);
  }
}

/** Returns the reason if there is no view. */
async function readView(settings: Settings, clock: Clock, opened: AsyncDisposableStack): Promise<View | string> {
  const { absence, findings } = await checkDatabase(settings.metadata, clock);
  const problem = absence?.what ?? findings.find(({ level }) => level === "fail")?.detail;
  if (problem !== undefined) return problem;
  try {
    // Loading the log calls nothing but the reader's methods.
    const reader = (await openDatabaseReadOnly(settings, clock, opened)) as SqlStore;
    return (await replayLog(reader, clock)).view;
  } catch (error) {
    return messageOf(error);
  }
}

function describeUser({ subject, name, roles }: AccessToken, { rolesClaim }: OidcSettings): string {
  const known = name === null ? "no name or address for audit lines" : `the name ${quote(name)}`;
  const listed = roles === null ? `no claim ${rolesClaim}` : `the roles ${quote(roles)}`;
  return `the provider has signed it for the subject ${quote(subject)}, with ${known}, and ${listed}`;
}

function* describeRights({ token, scope, user }: Grant, { oidc, describeScope }: UserTokenDeps): Generator<Finding, void, undefined> {
  const id = JSON.stringify(token?.id);
  const reason = user?.whyNoRole == null ? "" : `, because ${user.whyNoRole}`;
  yield { level: "ok", what: RIGHTS, detail: `the token ${id} applies${reason}` };
  yield { level: "ok", what: "user's scope", detail: describeScope(scope) };
  if (oidc.clientId !== null && !scope.audiences.includes("admin")) {
    const detail = `the dashboard refuses this user, because the token ${id} lacks the audience admin; give them a role that has it`;
    yield { level: "warn", what: RIGHTS, detail };
  }
}

function toFailure(what: string, error: unknown): Finding {
  if (isPicoError(error, "unauthenticated")) return { level: "fail", what, detail: error.message };
  if (!isPicoError(error, "unavailable")) throw error;
  // A running node may still have the keys.
  const detail = "its signature cannot be checked without the provider's keys; see the line above";
  return { level: "warn", what, detail, unchecked: "the token's signature and the user's rights" };
}
