/** The flags shared by the admin commands, and their parsed settings. */
import { PicoError } from "../../lib/errors.ts";
import { CONNECTION_FLAGS } from "../connection/client-flags.ts";
import { type Access, ADMIN_TOKEN_VARIABLES, readAccess } from "../connection/credential.ts";
import { defineCallFlag, defineFlag, type FlagDefinition } from "../framework/flag-definition.ts";
import { type FlagValues, parseEndpoint } from "../framework/flag-values.ts";
import type { ProgramProcess } from "../framework/program-process.ts";
import { readCurrentProfile } from "../profiles/config-file.ts";

const ENDPOINT_DEFAULT = "http://127.0.0.1:9090";

export const ADMIN_FLAGS: readonly FlagDefinition[] = [
  defineFlag("--admin-endpoint", "URL", "address of the node's admin listener", ENDPOINT_DEFAULT),
  {
    ...defineFlag("--token", "TOKEN", "bearer token to send with each request", "that of pico auth login"),
    variables: ADMIN_TOKEN_VARIABLES,
  },
  ...CONNECTION_FLAGS,
  defineCallFlag("--json", null, "print the node's JSON response", null),
];

export interface AdminSettings extends Access {
  readonly endpoint: string;
}

/** Throws `settings`. */
export async function readAdminSettings(values: FlagValues, self: ProgramProcess): Promise<AdminSettings> {
  const given = values.text("--admin-endpoint");
  // --endpoint is a global flag, so the parser accepts it, but it would have no effect here.
  if (given === null && values.isGiven("--endpoint")) {
    throw new PicoError("settings", "--endpoint does not apply to admin commands; use --admin-endpoint", {
      flag: "--endpoint",
    });
  }
  const endpoint = given === null ? ENDPOINT_DEFAULT : parseEndpoint(given);
  const profile = await readCurrentProfile(values, self);
  return { endpoint, ...(await readAccess(values, self, profile, { listener: "admin", endpoint })) };
}
