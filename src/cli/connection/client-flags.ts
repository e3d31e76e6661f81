/** The flags shared by the stream commands, and their parsed settings. */

import { CLIENT_RETRY_TOTAL_MS } from "../../client/core/limits.ts";
import type { ClientOptions } from "../../client/core/options.ts";
import { PicoError } from "../../lib/errors.ts";
import { defineFlag, type FlagDefinition } from "../framework/flag-definition.ts";
import { type FlagValues, invalidFlagAddress, type RawValue } from "../framework/flag-values.ts";
import { readSeconds } from "../framework/quantities.ts";
import type { OutageNotice } from "./outage-notice.ts";

export const PROTOCOL_FLAG = defineFlag(
  "--protocol",
  "pico|ds",
  "protocol to use, Pico or Durable Streams; for pico serve, the protocol on --listen",
  "pico",
);

/** Flags that are accepted before or after the command. */
export const GLOBAL_FLAGS: readonly FlagDefinition[] = [
  defineFlag(
    "--endpoint",
    "URL",
    "address of the server's stream listener",
    "http://127.0.0.1:4437, with --protocol ds http://127.0.0.1:4438",
  ),
  PROTOCOL_FLAG,
  defineFlag("--token", "TOKEN", "bearer token to send with each request", null),
];

const RETRY_SECONDS_DEFAULT = CLIENT_RETRY_TOTAL_MS / 1000;
const RETRY_SECONDS_MAX = 24 * 3600;

/** For commands that retry through a server outage. */
export const RETRY_FLAG = defineFlag(
  "--retry-sec",
  "DURATION",
  "how long to retry, in seconds or as in 10m, if the server becomes unavailable after it has responded once; 0 disables retries",
  RETRY_SECONDS_DEFAULT,
);

export type Protocol = "pico" | "ds";

export interface ClientSettings {
  readonly protocol: Protocol;
  readonly endpoint: string;
  readonly token: string | null;
}

const ENDPOINTS: Readonly<Record<Protocol, string>> = { pico: "http://127.0.0.1:4437", ds: "http://127.0.0.1:4438" };

/** Throws `settings`. */
export function readClientSettings(values: FlagValues): ClientSettings {
  const protocol = values.choice("--protocol", ["pico", "ds"]) ?? "pico";
  const given = values.text("--endpoint");
  const endpoint = given === null ? ENDPOINTS[protocol] : parseEndpoint(given);
  return { protocol, endpoint, token: readToken(values) };
}

export function readRetryMs(values: FlagValues): number {
  return (readSeconds(values, "--retry-sec", RETRY_SECONDS_MAX) ?? RETRY_SECONDS_DEFAULT) * 1000;
}

export function parseEndpoint(given: RawValue): string {
  const url = URL.canParse(given.text) ? new URL(given.text) : null;
  const isAddress = url !== null && /^https?:\/\//i.test(given.text) && url.username + url.password === "" && !/[?#\s]/.test(given.text);
  if (!isAddress) throw invalidFlagAddress(given, "is not a server URL; use http://HOST:PORT or https://HOST");
  return given.text;
}

/** The token is never printed, not even in the error for an invalid one. */
export function readToken(values: FlagValues, variables?: readonly string[]): string | null {
  const given = values.text("--token", variables);
  if (given === null || /^[\x21-\x7e]+$/.test(given.text)) return given?.text ?? null;
  throw new PicoError("settings", `${given.origin} contains white space or a non-ASCII character; pass only the token`, {
    flag: given.origin,
  });
}

/** Without `notice`, requests are not retried. */
export function toClientOptions({ endpoint, token }: ClientSettings, notice: OutageNotice | null = null): ClientOptions {
  return {
    url: endpoint,
    ...(token === null ? {} : { token }),
    ...(notice === null ? { retry: { attemptsMax: 1 } } : { retry: notice.retry, seams: { fetch: notice.fetch } }),
  };
}
