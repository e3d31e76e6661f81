/** Reads `--schema-registry`, and its credentials from the environment, which keeps them out of process lists. */
import type { RegistryConfig } from "../../io/registry-connection.ts";
import { utf8Encoder } from "../../lib/bytes.ts";
import { PicoError } from "../../lib/errors.ts";
import { type FlagValues, invalidFlagValue } from "../framework/flag-values.ts";

const AUTH_VARIABLE = "PICO_SCHEMA_REGISTRY_AUTH";

/** Throws `settings`, and never shows a secret. */
export function readRegistryConfig(values: FlagValues): RegistryConfig | undefined {
  const given = values.text("--schema-registry");
  if (given === null) return undefined;
  const fail = (problem: string) => new PicoError("settings", problem, { flag: "--schema-registry" });
  if (given.text.includes("@")) throw fail(`${given.origin} must not have credentials; set ${AUTH_VARIABLE} to USER:PASSWORD`);
  const url = /^https?:\/\/[^?#,]+$/.test(given.text) ? URL.parse(given.text) : null;
  if (url === null) throw invalidFlagValue(given, "is not one URL such as http://127.0.0.1:8081");
  const secret = values.processEnvironment[AUTH_VARIABLE]?.trim() || null;
  const isBasic = secret !== null && !/^Bearer [!-~]+$/.test(secret);
  if (isBasic && !secret.includes(":")) throw fail(`${AUTH_VARIABLE} must be USER:PASSWORD, or "Bearer TOKEN"`);
  return { url: url.href.replace(/\/+$/, ""), authorization: isBasic ? `Basic ${utf8Encoder.encode(secret).toBase64()}` : secret };
}
