/** `pico auth login` and `pico auth logout`: store and remove the token of the current profile. */
import { parseToken } from "../../domain/auth/token-format.ts";
import { shellQuote } from "../../lib/shell-quote.ts";
import { isProfileTarget } from "../connection/credential.ts";
import type { CommandCall, CommandDefinition } from "../framework/command-definition.ts";
import { parseEndpoints } from "../framework/flag-values.ts";
import { printNote } from "../framework/print-note.ts";
import { EXIT_CODE_INTERRUPTED } from "../framework/program-process.ts";
import { promptSecret } from "../framework/secret-prompt.ts";
import { readInputText } from "../framework/text-file.ts";
import { type NamedProfile, readCurrentProfile } from "../profiles/config-file.ts";
import { removeCredential, storeCredential } from "../profiles/credentials.ts";
import { profileError } from "../profiles/toml-file.ts";

export const AUTH_LOGIN_COMMAND: CommandDefinition = {
  name: "login",
  summary: "store a token for the current profile",
  description: [
    "Takes the token from --token, or else from stdin; at a terminal it asks, and does not show what is typed. The token goes to " +
      "credentials.toml, which only you can read. No server is contacted: pico auth status checks the token.",
    "If the profile has an endpoint, its token is not sent to any other --endpoint.",
  ],
  operands: [],
  flags: [],
  isClient: true,
  examples: [
    { line: "pico auth login", description: "paste a token" },
    { line: "pico auth login --profile prod < root.token", description: "store a token from a file" },
  ],
  async run(call) {
    const { values, self } = call;
    const current = await readCurrentProfile(values, self);
    checkEndpoint(call, current);
    const input = await readToken(call);
    if (input === null) return EXIT_CODE_INTERRUPTED;
    const text = input.trim().replace(/^Bearer\s+/i, "");
    const token = parseToken(text);
    if (token === null) throw profileError(describeInvalid(text));
    const { profile, path, replacedId } = await storeCredential(values, self, text);
    printNote(self, `stored token ${token.id} for profile ${profile} in ${path}${replacedId === null ? "" : `, replacing ${replacedId}`}`);
    const { PICO_TOKEN = text } = self.environment;
    if (PICO_TOKEN !== text) printNote(self, "PICO_TOKEN is set, and overrides the stored token");
    return 0;
  },
};

export const AUTH_LOGOUT_COMMAND: CommandDefinition = {
  name: "logout",
  summary: "remove the stored token of the current profile",
  description: ["The token stays valid until it expires or pico admin tokens revoke ends it."],
  operands: [],
  flags: [],
  isClient: true,
  examples: [{ line: "pico auth logout", description: "forget the token" }],
  async run({ values, self }) {
    const { name } = await readCurrentProfile(values, self);
    printNote(self, (await removeCredential(self, name)) ? `removed the token of profile ${name}` : `profile ${name} has no stored token`);
    if (self.environment.PICO_TOKEN !== undefined) printNote(self, "PICO_TOKEN is set, and commands still send it");
    return 0;
  },
};

/** A token for another server would later be sent to the profile's own. */
function checkEndpoint({ values, self }: CommandCall, profile: NamedProfile): void {
  const given = values.text("--endpoint");
  if (given === null) return;
  const endpoint = parseEndpoints(given);
  const command = `pico config set NAME --endpoint ${shellQuote(endpoint)}`;
  if (!isProfileTarget(profile, { listener: "stream", endpoint })) {
    const remedy = `create a profile with ${command}, then log in with --profile NAME`;
    throw profileError(`profile ${profile.name} is for ${profile.endpoint}, but ${given.origin} is ${endpoint}; ${remedy}`);
  }
  if (profile.endpoint === null && values.isGiven("--endpoint")) {
    printNote(self, `--endpoint is not saved; to save it, use ${command.replace("NAME", shellQuote(profile.name))}`);
  }
}

/** Returns null if the user interrupted the prompt. The variable comes last, so that it cannot replace a token that was piped in. */
async function readToken({ values, self }: CommandCall): Promise<string | null> {
  if (values.isGiven("--token")) return values.text("--token")?.text ?? "";
  const text = self.input.isTerminal ? await promptSecret(self, "token: ") : await readInputText(self.input);
  if (text === null && !self.input.isTerminal) throw profileError("stdin is not a token; pass only the token, as text");
  return text?.trim() === "" ? (values.text("--token")?.text ?? "") : text;
}

function describeInvalid(text: string): string {
  if (text === "") return "no token was given; pass it on stdin or with --token";
  if (/^eyJ[\w-]+\.[\w-]+\.[\w-]+$/.test(text)) return "a signed token expires soon and is not stored; pass it in PICO_TOKEN";
  return "invalid token: expected an id, a dot and 43 more characters, as pico admin tokens issue prints it; pass only the token";
}
