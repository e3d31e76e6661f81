/** `config.toml`: named sets of connection settings, and which of them is the default. */
import { join, resolve } from "node:path";
import { messageOf } from "../../lib/errors.ts";
import { type FlagValues, parseEndpoints } from "../framework/flag-values.ts";
import type { ProgramProcess } from "../framework/program-process.ts";
import { isTable, profileError, readTomlFile, type TomlTable, writeTomlFile } from "./toml-file.ts";

export const PROTOCOLS = ["pico", "ds"] as const;
export type Protocol = (typeof PROTOCOLS)[number];

/** The profile in use if none is selected. It need not be in the file. */
const IMPLICIT_PROFILE = "default";
const PROFILE_KEYS = ["endpoint", "protocol", "http2", "tls_ca"];

export interface Profile {
  readonly endpoint: string | null;
  readonly protocol: Protocol | null;
  readonly isHttp2: boolean;
  /** The path of a PEM file. A relative path starts at the directory of the config file. */
  readonly tlsCa: string | null;
}

export const EMPTY_PROFILE: Profile = { endpoint: null, protocol: null, isHttp2: false, tlsCa: null };

export interface NamedProfile extends Profile {
  readonly name: string;
}

export interface Config {
  readonly defaultProfile: string | null;
  readonly profiles: ReadonlyMap<string, Profile>;
}

/** Returns null if the process has no home directory. */
export function findConfigPath({ environment, workingDirectory }: ProgramProcess): string | null {
  const { PICO_CONFIG, APPDATA, HOME, XDG_CONFIG_HOME } = environment;
  if (PICO_CONFIG) return resolve(workingDirectory, PICO_CONFIG);
  const inHome = (path: string) => HOME && join(HOME, path);
  const directories: Partial<Record<NodeJS.Platform, string | undefined>> = {
    win32: APPDATA,
    darwin: inHome("Library/Application Support"),
  };
  const directory = process.platform in directories ? directories[process.platform] : XDG_CONFIG_HOME || inHome(".config");
  return directory ? resolve(workingDirectory, directory, "pico", "config.toml") : null;
}

export function requireConfigPath(self: ProgramProcess): string {
  const path = findConfigPath(self);
  if (path === null) throw profileError("there is no home directory for the config file; set PICO_CONFIG to its path");
  return path;
}

export async function readConfig(self: ProgramProcess): Promise<Config> {
  const path = findConfigPath(self);
  const table = path === null ? {} : await readTomlFile(path);
  try {
    return toConfig(table);
  } catch (error) {
    throw profileError(`${path}: ${messageOf(error)}`, error);
  }
}

export function writeConfig(self: ProgramProcess, { defaultProfile, profiles }: Config): Promise<void> {
  const tables = [...profiles].map(([name, { endpoint, protocol, isHttp2, tlsCa }]) => [
    name,
    { endpoint: endpoint ?? undefined, protocol: protocol ?? undefined, http2: isHttp2 || undefined, tls_ca: tlsCa ?? undefined },
  ]);
  const table = { default_profile: defaultProfile ?? undefined, profiles: Object.fromEntries(tables) };
  return writeTomlFile(requireConfigPath(self), table, self.random);
}

export function requireProfile({ profiles }: Config, name: string): NamedProfile {
  const profile = profiles.get(name);
  if (profile !== undefined) return { name, ...profile };
  const remedy = "list the profiles with pico config ls, create one with pico config set, or choose the default with pico config use";
  throw profileError(`no profile named ${JSON.stringify(name)}; ${remedy}`);
}

/** Returns the profile that `--profile` names, or else the default one. */
export async function readCurrentProfile(values: FlagValues, self: ProgramProcess): Promise<NamedProfile> {
  const given = values.text("--profile");
  const config = await readConfig(self);
  const name = given?.text ?? config.defaultProfile ?? IMPLICIT_PROFILE;
  return name === IMPLICIT_PROFILE && !config.profiles.has(name) ? { name, ...EMPTY_PROFILE } : requireProfile(config, name);
}

function toConfig(table: TomlTable): Config {
  rejectUnknownKeys(table, ["default_profile", "profiles"], "");
  const { profiles = {} } = table;
  if (!isTable(profiles)) throw new Error("profiles is not a table; start each profile with [profiles.NAME]");
  return {
    defaultProfile: readText(table, "default_profile", ""),
    profiles: new Map(Object.entries(profiles).map(([name, profile]) => [name, toProfile(name, profile)])),
  };
}

function toProfile(name: string, table: unknown): Profile {
  const at = `profiles.${name}.`;
  if (!isTable(table)) throw new Error(`profiles.${name} is not a table; start each profile with [profiles.NAME]`);
  rejectUnknownKeys(table, PROFILE_KEYS, at);
  const endpoint = readText(table, "endpoint", at);
  const word = readText(table, "protocol", at);
  const protocol = PROTOCOLS.find((candidate) => candidate === word) ?? null;
  if (word !== null && protocol === null) throw new Error(`${at}protocol ${JSON.stringify(word)} is not valid; use one of pico, ds`);
  const { http2 = false } = table;
  if (typeof http2 !== "boolean") throw new Error(`${at}http2 is not a boolean; write true or false, without quotes`);
  return {
    endpoint: endpoint === null ? null : parseEndpoints({ text: endpoint, origin: `${at}endpoint` }),
    protocol,
    isHttp2: http2,
    tlsCa: readText(table, "tls_ca", at),
  };
}

function readText(table: TomlTable, key: string, at: string): string | null {
  const value = table[key];
  if (value === undefined) return null;
  if (typeof value === "string" && value !== "") return value;
  throw new Error(`${at}${key} is empty or not a string; write a value in quotes, or remove the line`);
}

function rejectUnknownKeys(table: TomlTable, known: readonly string[], at: string): void {
  const unknown = Object.keys(table).find((key) => !known.includes(key));
  if (unknown === undefined) return;
  const remedy = unknown === "token" ? "remove it, and store the token with pico auth login" : `the keys are ${known.join(", ")}`;
  throw new Error(`unknown key ${JSON.stringify(at + unknown)}; ${remedy}`);
}
