/** The commands about tokens, and their encoding. No command holds a token's secret. */
import type { Scope } from "../../lib/auth/scope.ts";
import type { ByteReader, ByteWriter } from "../../lib/bytes.ts";

/** The most tokens that a cluster stores. Part of the command version. */
export const TOKENS_MAX = 100_000;

export interface TokenDefinition {
  readonly id: string;
  /** A SHA-256 hash of the secret, in hex. */
  readonly verifier: string;
  readonly scope: Scope;
  /** The id of the issuing token. Empty for a bootstrap token, and for one that was issued without auth. */
  readonly issuedBy: string;
}

export type TokenCommand =
  /** Replaces a token with the same id only if that one has expired. */
  | { readonly type: "issue_token"; readonly token: TokenDefinition }
  /** `verifier` keeps it from removing a later token with the same id. */
  | { readonly type: "revoke_token"; readonly id: string; readonly verifier: string };

/** The scope is stored as its JSON, with every member present. */
export function writeTokenDefinition(writer: ByteWriter, { verifier, scope, issuedBy }: TokenDefinition): void {
  writer.text(verifier);
  writer.text(JSON.stringify(scope));
  writer.text(issuedBy);
}

export function readTokenDefinition(reader: ByteReader, id: string): TokenDefinition {
  return { id, verifier: reader.text(), scope: JSON.parse(reader.text()) as Scope, issuedBy: reader.text() };
}

export function writeTokenFields(writer: ByteWriter, command: TokenCommand): void {
  writer.text(command.type === "issue_token" ? command.token.id : command.id);
  if (command.type === "issue_token") writeTokenDefinition(writer, command.token);
  else writer.text(command.verifier);
}

export function readTokenFields(reader: ByteReader, type: TokenCommand["type"]): TokenCommand {
  const id = reader.text();
  return type === "issue_token" ? { type, token: readTokenDefinition(reader, id) } : { type, id, verifier: reader.text() };
}
