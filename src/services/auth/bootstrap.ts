/** The bootstrap token is stored by the row that registers the node, so a node that is ready accepts it. */
import { ROOT_SCOPE } from "../../domain/auth/scope.ts";
import type { Token } from "../../domain/auth/token-format.ts";
import { PicoError } from "../../lib/errors.ts";
import type { Command } from "../../metadata/commands/command.ts";
import type { View } from "../../metadata/state/view.ts";
import { ANONYMOUS_ID } from "./scope-input.ts";
import { verifierOf } from "./verifier.ts";

/** Returns the commands that store the token: none if it is stored already. Throws `settings` if another token has its id. */
export function bootstrapCommands(view: Pick<View, "token">, token: Token | null): readonly Command[] {
  if (token === null) return [];
  const { id } = token;
  if (id === ANONYMOUS_ID) throw rejection("has the id anonymous, which would give everyone full access");
  const verifier = verifierOf(token.secret);
  const stored = view.token(id);
  if (stored === null) return [{ type: "issue_token", token: { id, verifier, scope: ROOT_SCOPE, issuedBy: "" } }];
  if (stored.verifier === verifier && Bun.deepEquals(stored.scope, ROOT_SCOPE)) return [];
  throw rejection(`has the id ${JSON.stringify(id)}, but the stored token with that id has another secret or scope`);
}

function rejection(problem: string): PicoError {
  const message = `the bootstrap token ${problem}; make one with a new id (pico auth generate --id ID), or leave it out`;
  return new PicoError("settings", message, { flag: "--auth-bootstrap-token", isStartup: true });
}
