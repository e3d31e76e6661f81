/**
 * `credentials.toml`, beside the config file: one `profile = "token"` line for each login. The system keyring is not used, because a
 * locked one prompts on the desktop, which would block a command that runs over SSH or from a script.
 */
import fs from "node:fs/promises";
import { dirname, join } from "node:path";
import { parseToken } from "../../domain/auth/token-format.ts";
import type { FlagValues } from "../framework/flag-values.ts";
import type { ProgramProcess } from "../framework/program-process.ts";
import { findConfigPath, readCurrentProfile, requireConfigPath } from "./config-file.ts";
import { profileError, readTomlFile, writeTomlFile } from "./toml-file.ts";

export interface StoredCredential {
  readonly profile: string;
  /** The file that holds the token. */
  readonly path: string;
  /** The id of the different token that the profile had before, if any. */
  readonly replacedId: string | null;
}

/** Returns null if the profile has no token. */
export async function readCredential(self: ProgramProcess, profile: string): Promise<string | null> {
  const configPath = findConfigPath(self);
  if (configPath === null) return null;
  const path = besideConfig(configPath);
  const value = (await readEntries(path)).get(profile);
  if (value === undefined) return null;
  if (typeof value === "string" && parseToken(value.trim()) !== null) return value.trim();
  throw profileError(`${path}: the entry of profile ${JSON.stringify(profile)} is not a token; replace it with pico auth login`);
}

/** Stores `token` as the credential of the current profile. */
export async function storeCredential(values: FlagValues, self: ProgramProcess, token: string): Promise<StoredCredential> {
  const { name: profile } = await readCurrentProfile(values, self);
  const path = besideConfig(requireConfigPath(self));
  const entries = await readEntries(path);
  const before = entries.get(profile);
  await writeTomlFile(path, Object.fromEntries(entries.set(profile, token)), self.random);
  return { profile, path, replacedId: typeof before === "string" && before !== token ? (parseToken(before)?.id ?? null) : null };
}

/** Returns false if the profile had no token. The file is removed with its last entry. */
export async function removeCredential(self: ProgramProcess, profile: string): Promise<boolean> {
  const path = besideConfig(requireConfigPath(self));
  const entries = await readEntries(path);
  if (!entries.delete(profile)) return false;
  // If the path is a link, the token must also leave the link's target.
  await writeTomlFile(path, Object.fromEntries(entries), self.random);
  if (entries.size === 0) await fs.rm(path, { force: true });
  return true;
}

function besideConfig(configPath: string): string {
  return join(dirname(configPath), "credentials.toml");
}

async function readEntries(path: string): Promise<Map<string, unknown>> {
  return new Map(Object.entries(await readTomlFile(path)));
}
