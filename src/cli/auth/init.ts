/** `pico auth init`: makes a root token without having one, by showing the node a token signed with the cluster secret alone. */

import { ROOT_SCOPE } from "../../domain/auth/scope.ts";
import type { PicoError } from "../../lib/errors.ts";
import { readStoredSecret } from "../../node/backends/stored-secret.ts";
import type { MetadataSettings } from "../../node/config/settings.ts";
import { signToken } from "../../services/auth/signed-token.ts";
import { AdminClient, AdminError } from "../admin/client.ts";
import { ADMIN_FLAGS, type AdminSettings, readAdminSettings } from "../admin/flags.ts";
import { isProfileTarget, parseTokenId } from "../connection/credential.ts";
import type { CommandCall, CommandDefinition } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { printNote } from "../framework/print-note.ts";
import { printLines } from "../output/stream-lines.ts";
import { readCurrentProfile } from "../profiles/config-file.ts";
import { readCredential, storeCredential } from "../profiles/credentials.ts";
import { profileError } from "../profiles/toml-file.ts";
import { LOCATION_FLAGS } from "../server/serve-flags.ts";
import { readStorageLocations } from "../server/serve-settings.ts";

const ID_DEFAULT = "root";
/** Long enough for the clocks of the two machines to differ. */
const PROOF_VALID_MS = 60_000;
const DATABASE_REMEDY = "pass the node's --data-dir or --meta-url";

export const AUTH_INIT_COMMAND: CommandDefinition = {
  name: "init",
  summary: "create the first token of a running node, and log in with it",
  description: [
    "Prints a new token that has every permission. It needs no token, but must be able to read the node's database, so run it as the " +
      "node's user with the node's --data-dir or --meta-url.",
    "The token is also stored for the current profile, unless that has one. If the root token is lost, run this again with another --id.",
  ],
  operands: [],
  flags: [
    defineCallFlag("--id", "ID", "id of the token", ID_DEFAULT),
    defineCallFlag("--no-login", null, "only print the token, and do not store it", null),
    ...LOCATION_FLAGS.filter(({ flag }) => flag === "--data-dir" || flag === "--meta-url"),
    ...ADMIN_FLAGS.filter(({ flag }) => flag !== "--token" && flag !== "--json"),
  ],
  isClient: false,
  examples: [{ line: "pico auth init", description: "after pico serve --auth required, in the same directory" }],
  async run(call) {
    const { values, self } = call;
    const given = values.text("--id");
    const id = given === null ? ID_DEFAULT : parseTokenId(given);
    const settings = await readAdminSettings(values, self);
    const { metadata } = readStorageLocations(values, self.workingDirectory);
    const secret = await readStoredSecret(metadata, self.clock, self.random);
    if (secret === null) throw noCluster(metadata);
    const proof = await signToken(secret, null, { claims: {}, expiresAtMs: self.clock.nowMs() + PROOF_VALID_MS });
    const token = await issueRoot({ ...settings, token: proof }, id);
    await printLines(self, [token]);
    if (!values.isOn("--no-login")) await logIn(call, settings.endpoint, token);
    return 0;
  },
};

function noCluster(metadata: MetadataSettings): PicoError {
  if (metadata.kind === "sqlite-memory") {
    return profileError("a database in memory cannot be read from outside; start the node with --auth-bootstrap-token instead");
  }
  const where = metadata.kind === "sqlite-file" ? metadata.path : "this database";
  return profileError(`no node has started on ${where}; start pico serve first, or ${DATABASE_REMEDY}`);
}

async function issueRoot(settings: AdminSettings, id: string): Promise<string> {
  try {
    return (await new AdminClient(settings).issueToken(id, ROOT_SCOPE)).body.token;
  } catch (error) {
    if (!(error instanceof AdminError)) throw error;
    if (error.status === 409) throw profileError(`token ${JSON.stringify(id)} exists already; to make another root token, pass a new --id`);
    if (error.status !== 401) throw error;
    throw profileError(
      `the node at ${settings.endpoint} uses another database, or its clock is more than a minute ahead; ${DATABASE_REMEDY}`,
    );
  }
}

/** A stored token may be the only copy, so it is never replaced here. */
async function logIn({ values, self }: CommandCall, endpoint: string, token: string): Promise<void> {
  const current = await readCurrentProfile(values, self);
  if ((await readCredential(self, current.name)) !== null || !isProfileTarget(current, { listener: "admin", endpoint })) {
    return printNote(self, `this token is shown only once; profile ${current.name} is unchanged, so store it with pico auth login`);
  }
  const { profile, path } = await storeCredential(values, self, token);
  printNote(self, `this token is shown only once; it is stored for profile ${profile} in ${path}`);
}
