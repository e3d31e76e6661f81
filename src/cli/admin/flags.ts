/** The flags shared by the admin commands, and their parsed settings. */
import { PicoError } from "../../lib/errors.ts";
import { parseEndpoint, readToken } from "../connection/client-flags.ts";
import { defineCallFlag, defineFlag, type FlagDefinition } from "../framework/flag-definition.ts";
import type { FlagValues } from "../framework/flag-values.ts";

const ENDPOINT_DEFAULT = "http://127.0.0.1:9090";
const TOKEN_VARIABLES = ["PICO_ADMIN_TOKEN", "PICO_TOKEN"];

export const ADMIN_FLAGS: readonly FlagDefinition[] = [
  defineFlag("--admin-endpoint", "URL", "address of the node's admin listener", ENDPOINT_DEFAULT),
  { ...defineFlag("--token", "TOKEN", "bearer token to send with each request", null), variables: TOKEN_VARIABLES },
  defineCallFlag("--json", null, "print the node's JSON response", null),
];

export interface AdminSettings {
  readonly endpoint: string;
  readonly token: string | null;
}

/** Throws `settings`. */
export function readAdminSettings(values: FlagValues): AdminSettings {
  const given = values.text("--admin-endpoint");
  // --endpoint is a global flag, so the parser accepts it, but it would have no effect here.
  if (given === null && values.isGiven("--endpoint")) {
    throw new PicoError("settings", "--endpoint does not apply to admin commands; use --admin-endpoint", {
      flag: "--endpoint",
    });
  }
  return { endpoint: given === null ? ENDPOINT_DEFAULT : parseEndpoint(given), token: readToken(values, TOKEN_VARIABLES) };
}
