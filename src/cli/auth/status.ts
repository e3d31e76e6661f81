/** `pico auth status`: shows the token in use, and asks the server whether it is valid. */

import { isStreamError, type StreamError } from "../../client/core/errors/stream-error.ts";
import { DurableStreamsClient } from "../../client/durable-streams/client.ts";
import { PicoClient } from "../../client/pico-client.ts";
import { formatToken, generateToken, parseToken } from "../../domain/auth/token-format.ts";
import { type ClientSettings, readClientSettings, toClientOptions } from "../connection/client-flags.ts";
import { readGivenToken } from "../connection/credential.ts";
import type { CommandCall, CommandDefinition } from "../framework/command-definition.ts";
import { printNote } from "../framework/print-note.ts";
import { printLines } from "../output/stream-lines.ts";
import { readCurrentProfile } from "../profiles/config-file.ts";
import { readCredential } from "../profiles/credentials.ts";
import { readIdentityLine } from "./identity.ts";

/** Durable Streams has no list, so the probe asks for a stream. Whether it exists does not matter. */
const PROBE_STREAM = "/pico-auth-status";

export const AUTH_STATUS_COMMAND: CommandDefinition = {
  name: "status",
  summary: "show the token in use, and check it",
  description: [
    "Prints the profile and the token's id. If the profile or --endpoint names a server, also asks it whether the token is valid, " +
      "and prints its subject, scope and expiry on stderr. " +
      "Exits with 1 if there is no token, or it is rejected.",
  ],
  operands: [],
  flags: [],
  isClient: true,
  examples: [{ line: "pico auth status", description: "check the token of the default profile" }],
  run: status,
};

async function status({ values, self }: CommandCall): Promise<number> {
  const profile = await readCurrentProfile(values, self);
  const given = readGivenToken(values);
  const token = given?.text ?? (await readCredential(self, profile.name));
  const report = async (text: string, exitCode: number, note: string | null): Promise<number> => {
    await printLines(self, [`profile=${profile.name} token=${text}`]);
    if (note !== null) printNote(self, note);
    return exitCode;
  };
  if (token === null) return report("none", 1, "log in with pico auth login");
  if (given !== null) printNote(self, `the token is from ${given.origin}`);
  const id = parseToken(token)?.id ?? "-";
  if (profile.endpoint === null && values.text("--endpoint") === null) {
    return report(`${id} endpoint=none`, 0, "the token was not checked; name a server with --endpoint");
  }
  const settings = await readClientSettings(values, self);
  const line = `${id} endpoint=${settings.endpoint} status=`;
  if (settings.token === null) return report(`${line}not sent`, 1, `the token of profile ${profile.name} is for ${profile.endpoint}`);
  const denial = await probe(settings);
  if (denial?.code === "unauthenticated") {
    const audience = settings.protocol === "ds" ? "durable_streams" : "pico";
    return report(`${line}rejected`, 1, `the token is unknown, revoked or expired, or lacks the audience ${audience}`);
  }
  const unknownToken = formatToken(generateToken("pico-auth-status", self.random));
  const isChecked = denial !== null || (await probe({ ...settings, token: unknownToken })) !== null;
  if (!isChecked) return report(`${line}authenticated`, 0, "the server accepts any token, because it runs without --auth required");
  await report(`${line}authenticated${denial !== null && settings.protocol === "pico" ? " (out of scope for listing)" : ""}`, 0, null);
  // Scripts read the one line on stdout. `pico admin tokens issue` prints a scope on stderr too.
  try {
    const identity = await readIdentityLine(settings);
    if (identity !== null) self.errors.write(`${identity}\n`);
  } catch (error) {
    // The token is valid even if a proxy does not let this request through.
    if (!isStreamError(error)) throw error;
    printNote(self, `cannot read the token's scope: ${error.message}`);
  }
  return 0;
}

/** Returns the 401 or 403, or null if the request was allowed. Throws any other failure, which says nothing about the token. */
async function probe(settings: ClientSettings): Promise<StreamError | null> {
  const options = toClientOptions(settings);
  try {
    if (settings.protocol === "pico") await new PicoClient(options).listPage({ pageSize: 1 });
    else await new DurableStreamsClient(options).stream(PROBE_STREAM).head();
    return null;
  } catch (error) {
    if (!isStreamError(error)) throw error;
    if (error.code === "unauthenticated" || error.code === "permission_denied") return error;
    if (settings.protocol === "ds" && error.code === "not_found") return null;
    throw error;
  }
}
