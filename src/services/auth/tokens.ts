/** Issues, lists and revokes stored tokens, and removes expired ones. Any node can. A null `caller` means that auth is off. */

import { matches } from "../../domain/auth/matcher.ts";
import { hasExpired, type Scope, type ScopeInput } from "../../domain/auth/scope.ts";
import { formatToken, generateToken } from "../../domain/auth/token-format.ts";
import type { GrowthGate } from "../../domain/memory/growth-gate.ts";
import { BackgroundLoop } from "../../lib/async/background-loop.ts";
import { type Clock, settlesWithin } from "../../lib/clock.ts";
import { PicoError, unavailable } from "../../lib/errors.ts";
import type { Random } from "../../lib/random.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import { TOKENS_MAX } from "../../metadata/commands/token-commands.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import { refreshView, requireCurrentView } from "../../metadata/log/refresh-view.ts";
import type { TokenEntry } from "../../metadata/state/entries.ts";
import type { Grant } from "./grant.ts";
import { checkTokenId, completeScope, withConsumerGroups, withLimits } from "./scope-input.ts";
import { findWidening } from "./scope-rules.ts";
import { verifierOf } from "./verifier.ts";

export const TOKEN_SWEEP_MS = 10_000;
const SWEEP_TOKENS_MAX = 1000;
const MIRROR_WAIT_MS = 5000;

export interface TokensDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  readonly metadata: Metadata;
  readonly growth: GrowthGate;
  /** Resolves once the mirror has the command log up to `index`. Absent if there is no mirror. */
  readonly whenMirrored?: ((index: number) => Promise<void>) | undefined;
  /** Throws if a token that is meant for a provider's users is not safe for them. Absent if the node has no provider. */
  readonly checkUserScope?: ((id: string, scope: Scope) => void) | undefined;
  /** Whether this node may do maintenance now. */
  readonly isAllowed: () => boolean;
  readonly onFatal: (error: unknown) => void;
}

export interface IssuedToken extends Pick<TokenEntry, "id" | "scope" | "createdAtMs"> {
  /** With the secret, which is not stored. */
  readonly token: string;
}

export class Tokens {
  /** It must run while the node is serving. */
  readonly loop: BackgroundLoop;

  constructor(private readonly deps: TokensDeps) {
    const { clock, log: logger, onFatal } = deps;
    const round = () => this.#removeExpired();
    this.loop = new BackgroundLoop({
      name: "token_expiry",
      task: "removing expired tokens",
      intervalMs: TOKEN_SWEEP_MS,
      clock,
      logger,
      round,
      onFatal,
    });
  }

  /** Returns the tokens that the caller may see, by id. */
  async list(caller: Grant | null): Promise<TokenEntry[]> {
    const { metadata } = this.deps;
    await refreshView(metadata);
    const visible = [...metadata.view.tokens()].filter(({ id }) => caller === null || matches(caller.scope.tokens, id));
    return visible.sort((left, right) => (left.id < right.id ? -1 : 1));
  }

  /** Returns the scope that `issue` would store. Throws `bad_request`, `permission_denied` or `conflict` as that would. */
  preview(caller: Grant | null, id: string, input: ScopeInput): Scope {
    const scope = this.#checkedScope(caller, id, input);
    if (this.deps.metadata.view.token(id) !== null) throw idTaken(id);
    return scope;
  }

  #checkedScope(caller: Grant | null, id: string, input: ScopeInput): Scope {
    checkTokenId(id);
    const complete = withConsumerGroups(completeScope(id, input, this.deps.clock.nowMs()), caller?.scope ?? null);
    const scope = withLimits(complete, input, caller?.token ?? null);
    this.deps.checkUserScope?.(id, scope);
    if (caller !== null && caller.kind !== "database") {
      checkManages(caller, id);
      const widening = findWidening(issuableScopeOf(caller), scope);
      if (widening !== null) throw caller.refusal(`cannot issue a scope that is wider than its own: ${widening}`);
    }
    return scope;
  }

  /** Rejects with `bad_request`, `permission_denied`, `conflict`, `capacity_exceeded`, or any error of proposing a command. */
  async issue(caller: Grant | null, id: string, input: ScopeInput): Promise<IssuedToken> {
    const { random, log, metadata } = this.deps;
    const scope = this.#checkedScope(caller, id, input);
    // An operator who has lost all tokens needs a new one to delete anything.
    if (caller?.kind !== "database" && metadata.view.token(id) === null) this.deps.growth.check(`token ${JSON.stringify(id)}`);
    const token = generateToken(id, random);
    const issuedBy = caller?.token?.id ?? "";
    const outcome = await metadata.propose({ type: "issue_token", token: { id, verifier: verifierOf(token.secret), scope, issuedBy } })
      .outcome;
    if (outcome.applied) {
      log.debug("token issued", { id, issuedBy });
      await this.#awaitMirror(id);
      return { id, token: formatToken(token), scope, createdAtMs: outcome.details.createdAtMs ?? 0 };
    }
    if (outcome.code === "id_taken") throw idTaken(id);
    if (outcome.code !== "token_limit") throw unavailable(`the token was not issued (${outcome.code})`);
    throw new PicoError(
      "capacity_exceeded",
      `the cluster has reached its limit of ${TOKENS_MAX} tokens; revoke some, or use signed tokens`,
    );
  }

  /** Rejects with `permission_denied`, `not_found`, `conflict`, or any error of proposing a command. */
  async revoke(caller: Grant | null, id: string): Promise<void> {
    const { log, metadata } = this.deps;
    if (caller !== null) checkManages(caller, id);
    await requireCurrentView(metadata);
    const token = metadata.view.token(id);
    const outcome = token === null ? null : await metadata.propose({ type: "revoke_token", id, verifier: token.verifier }).outcome;
    if (outcome?.applied === true) {
      log.debug("token revoked", { id, revokedBy: caller?.token?.id ?? "" });
      return this.#awaitMirror(id);
    }
    if (outcome === null || outcome.code === "unknown_token") throw new PicoError("not_found", `token ${JSON.stringify(id)} not found`);
    if (outcome.code !== "id_taken") throw unavailable(`the token was not revoked (${outcome.code})`);
    throw new PicoError("conflict", `token ${JSON.stringify(id)} was issued again meanwhile; repeat the request to revoke the new one`);
  }

  /** A restore must not undo an acknowledged revocation. But the change is in effect, so a failing store does not make it an error. */
  async #awaitMirror(id: string): Promise<void> {
    const { clock, log, metadata, whenMirrored } = this.deps;
    if (whenMirrored === undefined) return;
    const isMirrored = whenMirrored(metadata.view.appliedIndex).then(
      () => true,
      () => false,
    );
    if ((await settlesWithin(clock, isMirrored, MIRROR_WAIT_MS)) && (await isMirrored)) return;
    log.warn("the mirror does not have a token's change yet; a restore before it catches up would undo the change", { id });
  }

  /** Removal is permanent, so the database's clock must agree that a token has expired. */
  async #removeExpired(): Promise<void> {
    const { clock, metadata, isAllowed } = this.deps;
    if (!isAllowed() || !metadata.isDatabaseClockSteady) return;
    const nowMs = Math.min(clock.nowMs(), metadata.databaseNowMs());
    const expired = [...metadata.view.tokens()].filter(({ scope }) => hasExpired(scope, nowMs)).slice(0, SWEEP_TOKENS_MAX);
    await Promise.all(expired.map(({ id, verifier }) => metadata.proposeUnderLease({ type: "revoke_token", id, verifier }).outcome));
  }
}

/** A user's sign-in lasts minutes, so the tokens that they issue are bound by the expiry of their role instead. */
function issuableScopeOf({ kind, scope, token }: Grant): Scope {
  return kind === "user" && token !== null ? { ...scope, expiresAtMs: token.scope.expiresAtMs } : scope;
}

function idTaken(id: string): PicoError {
  return new PicoError("conflict", `token ${JSON.stringify(id)} exists; revoke it first, or choose another id`);
}

function checkManages(caller: Grant, id: string): void {
  if (!matches(caller.scope.tokens, id)) throw caller.refusal(`does not cover the token id ${JSON.stringify(id)}`);
}
