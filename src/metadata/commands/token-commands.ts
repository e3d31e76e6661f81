/** The commands about tokens. No command holds a token's secret. */
import type { Scope } from "../../domain/auth/scope.ts";
import { decodeScope, encodeScope } from "../../domain/auth/scope-format.ts";
import type { CommandDefinitions } from "./definition.ts";
import { type Codec, struct, text, type ValueOf } from "./field-format.ts";

/** The most tokens that a cluster stores. Part of the command version. */
export const TOKENS_MAX = 100_000;

const scope: Codec<Scope> = { write: (writer, value) => writer.text(encodeScope(value)), read: (reader) => decodeScope(reader.text()) };

/** All that defines a token except its id. */
export const TOKEN_FIELDS = {
  /** A SHA-256 hash of the secret, in hex. */
  verifier: text,
  scope,
  /** The id of the issuing token. Empty for a bootstrap token, and for one that was issued without auth. */
  issuedBy: text,
};

const TokenDefinition = struct({ id: text, ...TOKEN_FIELDS });
export type TokenDefinition = ValueOf<typeof TokenDefinition>;

export const TOKEN_COMMANDS = {
  /** Replaces a token with the same id only if that one has expired. */
  issue_token: { number: 112, since: 6, fields: { token: TokenDefinition } },
  /** `verifier` keeps it from removing a later token with the same id. */
  revoke_token: { number: 113, since: 6, fields: { id: text, verifier: text } },
  /** Changes nothing. It keeps out the nodes that would ignore limits and subjects. */
  enable_token_limits: { number: 140, since: 9, fields: {} },
} satisfies CommandDefinitions;
