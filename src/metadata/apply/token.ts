/** Applies the commands about tokens. A token never changes: it is issued once, and removed once. */
import { hasExpired } from "../../domain/auth/scope.ts";
import type { Outcome } from "../commands/command.ts";
import { type CommandOf, done, rejected } from "../commands/outcome.ts";
import { TOKENS_MAX } from "../commands/token-commands.ts";
import type { ApplyContext } from "./context.ts";

export function applyIssueToken({ state, atMs }: ApplyContext, { token }: CommandOf<"issue_token">): Outcome {
  const existing = state.token(token.id);
  if (existing !== null && !hasExpired(existing.scope, atMs)) return rejected("id_taken");
  if (existing === null && state.tokenCount >= TOKENS_MAX) return rejected("token_limit");
  state.putToken({ ...token, createdAtMs: atMs });
  return done({ createdAtMs: atMs });
}

export function applyRevokeToken({ state }: ApplyContext, { id, verifier }: CommandOf<"revoke_token">): Outcome {
  const existing = state.token(id);
  if (existing === null) return rejected("unknown_token");
  if (existing.verifier !== verifier) return rejected("id_taken");
  state.removeToken(id);
  return done();
}
