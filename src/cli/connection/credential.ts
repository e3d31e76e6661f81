/** Chooses the token that a command sends: the flag, then the variable, then the profile's stored token. */

import { ifDenied } from "../../client/http/denied.ts";
import { isDowngrade, parseServerUrls } from "../../client/nodes/server-urls.ts";
import { parseToken, TOKEN_ID_BYTES_MAX } from "../../domain/auth/token-format.ts";
import { utf8Encoder } from "../../lib/bytes.ts";
import { PicoError } from "../../lib/errors.ts";
import { isLoopback } from "../../node/config/settings.ts";
import { type FlagValues, invalidFlagValue, type RawValue } from "../framework/flag-values.ts";
import { printNote } from "../framework/print-note.ts";
import type { ProgramProcess } from "../framework/program-process.ts";
import type { NamedProfile, Profile } from "../profiles/config-file.ts";
import { readCredential } from "../profiles/credentials.ts";
import { type Network, readNetwork } from "./network.ts";

/** The listener that a command calls. */
export interface Target {
  readonly listener: "stream" | "admin";
  readonly endpoint: string;
}

export interface Access {
  readonly token: string | null;
  readonly network: Network;
}

export const ADMIN_TOKEN_VARIABLES = ["PICO_ADMIN_TOKEN", "PICO_TOKEN"];

/** The token is never printed, not even in the error for an invalid one. */
export function readGivenToken(values: FlagValues, variables?: readonly string[]): RawValue | null {
  const given = values.text("--token", variables);
  if (given === null || /^[\x21-\x7e]+$/.test(given.text)) return given;
  throw new PicoError("settings", `${given.origin} contains white space or a non-ASCII character; pass only the token`, {
    flag: given.origin,
  });
}

/** Throws `settings`. */
export function parseTokenId(given: RawValue): string {
  const pasted = parseToken(given.text);
  if (pasted !== null) throw invalidFlagValue({ ...given, text: "***" }, `is a token, not an id; its id is ${JSON.stringify(pasted.id)}`);
  // The id is a part of the path that revokes the token, and a URL cannot have "." or ".." as a segment.
  if (!/^\.{0,2}$|\p{C}/u.test(given.text) && utf8Encoder.encode(given.text).length <= TOKEN_ID_BYTES_MAX) return given.text;
  throw invalidFlagValue(given, `is not a token id; use 1 to ${TOKEN_ID_BYTES_MAX} bytes without control characters, such as svc/chat`);
}

/**
 * A profile's token belongs to the profile's endpoints, if it has any. The admin listener has another port, and is often reached
 * through a tunnel, so it may be anywhere on the same host or on this machine.
 */
export function isProfileTarget({ endpoint: own }: Profile, { listener, endpoint }: Target): boolean {
  if (own === null) return true;
  const homes = parseServerUrls(own);
  if (listener === "stream") return parseServerUrls(endpoint).every((url) => homes.includes(url));
  const target = new URL(endpoint);
  const isOnHost = (home: string): boolean => new URL(home).hostname === target.hostname && !isDowngrade(home, target);
  return isLoopback(target.hostname.replace(/^\[|\]$/g, "")) || homes.some(isOnHost);
}

/** If the stored token is withheld, the returned network says so at the first 401. Throws `settings`. */
export async function readAccess(values: FlagValues, self: ProgramProcess, profile: NamedProfile, target: Target): Promise<Access> {
  const network = await readNetwork(values, self, profile);
  const given = readGivenToken(values, target.listener === "admin" ? ADMIN_TOKEN_VARIABLES : undefined);
  if (given !== null) return { token: given.text, network };
  const stored = await readCredential(self, profile.name);
  if (stored === null || isProfileTarget(profile, target)) return { token: stored, network };
  let note: string | null = `the token of profile ${profile.name} was not sent, because it is for ${profile.endpoint}`;
  const fetch: Network["fetch"] = async (url, init) => {
    const response = await network.fetch(url, init);
    if (response.status === 401 && note !== null) {
      printNote(self, note);
      note = null;
    }
    return response;
  };
  return { token: null, network: { ...network, fetch } };
}

/** For a request that a command can do without. Resolves with null if the token does not allow it. */
export function unlessDenied<T>(request: Promise<T>): Promise<T | null> {
  return ifDenied(request, () => null);
}
