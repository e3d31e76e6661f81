/**
 * Parses the values of flags and environment variables. A flag overrides its variable, which overrides the default. An overridden
 * variable is not validated. Absent, empty and 0 are always distinct: an empty value is an error, except in the variable of a
 * switch, where it means "off".
 *
 * Invalid input throws a `settings` error that names the flag or variable, its value and the remedy.
 */

import { prefixOf, splitUrls } from "../../client/nodes/server-urls.ts";
import { PicoError } from "../../lib/errors.ts";
import { redactUrl } from "../../lib/plain-text.ts";
import { isLoopback, type ListenAddress } from "../../node/config/settings.ts";

/** A raw value and its source, such as `--node-id` or `PICO_NODE_ID`. */
export interface RawValue {
  readonly text: string;
  readonly origin: string;
}

export type Environment = Readonly<Record<string, string | undefined>>;

/** The flags on the command line, by name. A list flag has several values. */
export type RawFlags = ReadonlyMap<string, readonly string[]>;

const TRUE_WORDS = ["1", "true", "yes", "on"];
const FALSE_WORDS = ["", "0", "false", "no", "off"];

/** `--node-id` -> `PICO_NODE_ID`. */
export function variableOf(flag: string): string {
  return `PICO_${flag.replace(/^--/, "").replaceAll("-", "_").toUpperCase()}`;
}

export function invalidFlagValue(given: RawValue, remedy: string): PicoError {
  return new PicoError("settings", `${given.origin} ${JSON.stringify(given.text)} ${remedy}`, { flag: given.origin });
}

/** Like `invalidFlagValue`, but redacts any password in the address. */
export function invalidFlagAddress({ text, origin }: RawValue, remedy: string): PicoError {
  return invalidFlagValue({ text: redactUrl(text), origin }, remedy);
}

export class FlagValues {
  /** The whole environment, for variables that belong to no flag, such as `PGPASSWORD`. */
  readonly processEnvironment: Environment;
  readonly #flags: RawFlags;
  readonly #environment: Environment;
  readonly #order: readonly string[];

  /** `order` has the name of a flag for each time that the command line has it. */
  constructor(flags: RawFlags, environment: Environment, processEnvironment = environment, order: readonly string[] = []) {
    this.processEnvironment = processEnvironment;
    this.#flags = flags;
    this.#environment = environment;
    this.#order = order;
  }

  /** Returns the non-empty value of the flag, or else of its first defined variable. Returns null if neither is set. */
  text(flag: string, variables: readonly string[] = [variableOf(flag)]): RawValue | null {
    const fromFlag = this.#flags.get(flag)?.at(-1);
    const variable = variables.find((name) => this.#environment[name] !== undefined) ?? "";
    const text = fromFlag ?? this.#environment[variable];
    if (text === undefined) return null;
    const given = { text, origin: fromFlag === undefined ? variable : flag };
    if (text === "") throw invalidFlagValue(given, "is empty; provide a value or omit it");
    return given;
  }

  /** Returns a decimal integer in [min, max], or null if the flag is not set. */
  number(flag: string, min: number, max: number): number | null {
    const given = this.text(flag);
    if (given === null) return null;
    const value = /^-?\d+$/.test(given.text) ? Number(given.text) : Number.NaN;
    if (!(value >= min && value <= max)) throw invalidFlagValue(given, `is not an integer from ${min} to ${max}`);
    return value === 0 ? 0 : value;
  }

  /** Returns one of `words`, or null if the flag is not set. */
  choice<Word extends string>(flag: string, words: readonly Word[]): Word | null {
    const given = this.text(flag);
    if (given === null) return null;
    const word = words.find((candidate) => candidate === given.text);
    if (word === undefined) throw invalidFlagValue(given, `is not valid; use one of ${words.join(", ")}`);
    return word;
  }

  /** Whether the flag itself is on the command line. */
  isGiven(flag: string): boolean {
    return this.#flags.has(flag);
  }

  /** Throws if the command line has more than one of `flags`. */
  assertAtMostOne(flags: readonly string[]): void {
    const [first, second] = flags.filter((flag) => this.isGiven(flag));
    if (second === undefined) return;
    throw new PicoError("settings", `${first} cannot be combined with ${second}; use one of them`, { flag: second });
  }

  /** Whether a switch is on. */
  isOn(flag: string): boolean {
    return this.switch(flag) ?? false;
  }

  /** Like `isOn`, but returns null if neither the flag nor its variable is set. */
  switch(flag: string): boolean | null {
    if (this.#flags.has(flag)) return true;
    const variable = variableOf(flag);
    const text = this.#environment[variable];
    if (text === undefined) return null;
    if (TRUE_WORDS.includes(text.toLowerCase())) return true;
    if (FALSE_WORDS.includes(text.toLowerCase())) return false;
    throw invalidFlagValue({ text, origin: variable }, "is not a boolean; use 1, true, yes or on, or 0, false, no or off");
  }

  /** Returns each use of these switches and repeatable flags, in the order of the command line. */
  inOrder(flags: readonly string[]): RawValue[] {
    const unread = new Map(flags.map((flag) => [flag, this.list(flag).values()]));
    return this.#order.filter((flag) => unread.has(flag)).map((flag) => unread.get(flag)?.next().value ?? { text: "", origin: flag });
  }

  /** Returns the values of a list. The flag may be repeated or take several arguments; the variable is comma-separated. */
  list(flag: string): readonly RawValue[] {
    const fromFlag = this.#flags.get(flag);
    const variable = variableOf(flag);
    const fromVariable = this.#environment[variable]?.split(",").map((text) => text.trim());
    const origin = fromFlag === undefined ? variable : flag;
    return (fromFlag ?? fromVariable ?? []).map((text) => {
      const given = { text, origin };
      if (text === "") throw invalidFlagValue(given, "is empty; provide a value or omit it");
      return given;
    });
  }
}

/** Returns the value of a required numeric flag. Throws `settings`. */
export function requireNumber(values: FlagValues, flag: string, min: number, max: number): number {
  const value = values.number(flag, min, max);
  if (value === null) throw new PicoError("settings", `${flag} is required; use an integer from ${min} to ${max}`, { flag });
  return value;
}

/** Parses `host:port`, with an IPv6 address in brackets. */
export function parseListenAddress(given: RawValue): ListenAddress {
  const form = /^(?:\[([0-9A-Fa-f:.]+)\]|([A-Za-z0-9._-]+)):(\d{1,5})$/.exec(given.text);
  const host = form?.[1] ?? form?.[2];
  const port = Number(form?.[3]);
  if (host === undefined || !(port <= 65535)) {
    throw invalidFlagValue(given, "is not a listen address; use HOST:PORT, for example 127.0.0.1:4437 or [::1]:0");
  }
  return { host, port };
}

/** Parses the URL of a server to call. */
export function parseEndpoint(given: RawValue): string {
  const url = URL.parse(given.text);
  const isAddress = url !== null && /^https?:\/\//i.test(given.text) && url.username + url.password === "" && !/[?#\s]/.test(given.text);
  if (!isAddress || url.host.includes(",")) throw invalidFlagAddress(given, "is not a server URL; use http://HOST:PORT or https://HOST");
  return given.text;
}

/** Parses the URL of a stream listener, or those of several nodes with commas between them. */
export function parseEndpoints(given: RawValue): string {
  const urls = splitUrls(given.text).map((text) => parseEndpoint({ ...given, text }));
  const forms = new Set(urls.map((text) => new URL(text)).map((url) => url.protocol + prefixOf(url)));
  if (forms.size > 1) throw invalidFlagAddress(given, "has URLs that differ in their scheme or path; list only nodes of one cluster");
  return urls.join(",");
}

/** Parses an `http` or `https` URL to which a stream name can be appended. */
export function parseAdvertisedUrl(given: RawValue): string {
  const remedy = "cannot be advertised; use http://HOST:PORT or https://HOST, with an optional path and no trailing slash";
  const url = URL.parse(given.text);
  if (url === null || !/^https?:\/\//.test(given.text) || url.username + url.password !== "" || /[?#\s]|\/$/.test(given.text)) {
    throw invalidFlagAddress(given, remedy);
  }
  return given.text;
}

/** Parses `*`, or an origin as browsers send it: `https://app.example.com`. */
export function parseOrigin(given: RawValue): string {
  if (given.text === "*") return "*";
  const url = URL.parse(given.text);
  const origin = url === null || url.origin === "null" ? null : url.origin;
  if (origin === null || given.text.replace(/\/$/, "").toLowerCase() !== origin) {
    throw invalidFlagAddress(given, "is not an origin; use SCHEME://HOST[:PORT], for example https://app.example.com, or * for all");
  }
  return origin;
}

/** Parses a host name or address without a port, and returns it in lower case. */
export function parseHost(given: RawValue): string {
  if (!/^(?:[A-Za-z0-9._-]+|\[[0-9A-Fa-f:.]+\])$/.test(given.text))
    throw invalidFlagValue(given, "is not a host name; omit the scheme and port");
  return given.text.toLowerCase();
}

/** A non-loopback address requires `--auth required` or `--insecure-allow-remote`, or else anyone could read and write. */
export function assertBindAllowed(flag: string, listen: ListenAddress, isRemoteAllowed: boolean): void {
  if (isRemoteAllowed || isLoopback(listen.host)) return;
  throw new PicoError(
    "settings",
    `${flag} ${JSON.stringify(listen.host)} is reachable from other machines and has no authentication; ` +
      "add --auth required, or --insecure-allow-remote if the network is trusted, or listen on 127.0.0.1",
    { flag, isStartup: true },
  );
}
