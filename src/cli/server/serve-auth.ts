/** Reads the auth flags of `pico serve`. No error repeats a token, even one that was given to the wrong flag. */
import { resolve } from "node:path";
import { parseToken, type Token } from "../../domain/auth/token-format.ts";
import { invalidFile, readNamedFile } from "../../io/storage/file/named-file.ts";
import { decodeSavedText } from "../../lib/encoding/saved-text.ts";
import { PicoError } from "../../lib/errors.ts";
import type { AuthSettings } from "../../node/config/settings.ts";
import type { FlagValues, RawValue } from "../framework/flag-values.ts";
import { readOidcSettings } from "./serve-oidc.ts";

const TOKEN_FLAG = "--auth-bootstrap-token";
const FILE_FLAG = "--auth-bootstrap-token-file";
/** Matches a token, also with stray characters around it. */
const CONTAINS_TOKEN = /[\w-]{2}\.[\w-]{43}(?![\w/\\.-])/;

/** Throws `settings`. */
export function readAuthSettings(values: FlagValues, workingDirectory: string): AuthSettings {
  assertNotToken(values.text("--auth"), "off or required");
  const isRequired = values.choice("--auth", ["off", "required"]) === "required";
  return { isRequired, bootstrapToken: readBootstrapToken(values, workingDirectory), oidc: readOidcSettings(values, isRequired) };
}

function readBootstrapToken(values: FlagValues, workingDirectory: string): Token | null {
  values.assertAtMostOne([TOKEN_FLAG, FILE_FLAG]);
  // Either flag overrides both variables.
  const text = values.isGiven(FILE_FLAG) ? null : values.text(TOKEN_FLAG);
  const path = values.isGiven(TOKEN_FLAG) ? null : values.text(FILE_FLAG);
  if (text !== null && path !== null) throw invalidSecret(text, `cannot be combined with ${path.origin}; use one of them`);
  if (text !== null) return parseOrThrow(text.text, (problem) => invalidSecret(text, problem));
  if (path === null) return null;
  assertNotToken(path, "the path of a file");
  const file = { path: resolve(workingDirectory, path.text), origin: path.origin };
  return parseOrThrow(decodeSavedText(readNamedFile(file)), (problem) => invalidFile(file, problem));
}

function parseOrThrow(text: string, invalid: (problem: string) => PicoError): Token {
  const trimmed = text.trim();
  const token = parseToken(trimmed);
  if (token !== null) return token;
  if (CONTAINS_TOKEN.test(trimmed) && /[^\w.-]/.test(trimmed)) {
    throw invalid("has other text besides the token, such as quotes, a name or a second line; keep only the token");
  }
  throw invalid(`${trimmed === "" ? "is empty" : "is not a valid token"}; create a token with pico auth generate`);
}

function assertNotToken(given: RawValue | null, expected: string): void {
  if (given === null || !CONTAINS_TOKEN.test(given.text)) return;
  throw invalidSecret(given, `takes ${expected}, not a token; pass the token with ${TOKEN_FLAG}`);
}

function invalidSecret({ origin }: RawValue, problem: string): PicoError {
  return new PicoError("settings", `${origin} ${problem}`, { flag: origin });
}
