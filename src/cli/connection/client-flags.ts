/** The flags shared by the stream commands, and their parsed settings. */

import { CLIENT_RETRY_TOTAL_MS } from "../../client/core/limits.ts";
import type { ClientOptions } from "../../client/core/options.ts";
import { defineFlag, type FlagDefinition } from "../framework/flag-definition.ts";
import { type FlagValues, parseEndpoints } from "../framework/flag-values.ts";
import type { ProgramProcess } from "../framework/program-process.ts";
import { readSeconds } from "../framework/quantities.ts";
import { PROTOCOLS, type Protocol, readCurrentProfile } from "../profiles/config-file.ts";
import { BriefRetries } from "./brief-retries.ts";
import { type Access, readAccess } from "./credential.ts";
import type { OutageNotice } from "./outage-notice.ts";

export const PROTOCOL_FLAG = defineFlag(
  "--protocol",
  "pico|ds",
  "protocol to use, Pico or Durable Streams; for pico serve, the protocol on --listen",
  "pico",
);

/** The global flags that apply to the admin listener too. */
export const CONNECTION_FLAGS: readonly FlagDefinition[] = [
  defineFlag("--profile", "NAME", "profile to take settings and the stored token from; see pico config", "the default profile"),
  defineFlag("--tls-ca", "FILE", "PEM file of certificate authorities to trust in addition to the usual ones", null),
  defineFlag("--http2", null, "use HTTP/2 with https servers that offer it; http always uses HTTP/1.1", null),
];

/** Flags that are accepted before or after the command. */
export const GLOBAL_FLAGS: readonly FlagDefinition[] = [
  defineFlag(
    "--endpoint",
    "URL",
    "address of the server's stream listener, or of several nodes with commas between them",
    "http://127.0.0.1:4437, with --protocol ds http://127.0.0.1:4438",
  ),
  PROTOCOL_FLAG,
  defineFlag("--token", "TOKEN", "bearer token to send with each request", "that of pico auth login"),
  ...CONNECTION_FLAGS,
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

export interface ClientSettings extends Access {
  readonly protocol: Protocol;
  /** One URL, or several with commas between them. */
  readonly endpoint: string;
}

const ENDPOINTS: Readonly<Record<Protocol, string>> = { pico: "http://127.0.0.1:4437", ds: "http://127.0.0.1:4438" };

/** A flag overrides its variable, which overrides the profile. Throws `settings`. */
export async function readClientSettings(values: FlagValues, self: ProgramProcess): Promise<ClientSettings> {
  const profile = await readCurrentProfile(values, self);
  const protocol = values.choice("--protocol", PROTOCOLS) ?? profile.protocol ?? "pico";
  const given = values.text("--endpoint");
  const endpoint = given === null ? (profile.endpoint ?? ENDPOINTS[protocol]) : parseEndpoints(given);
  return { protocol, endpoint, ...(await readAccess(values, self, profile, { listener: "stream", endpoint })) };
}

export function readRetryMs(values: FlagValues, defaultMs = RETRY_SECONDS_DEFAULT * 1000): number {
  const seconds = readSeconds(values, "--retry-sec", RETRY_SECONDS_MAX);
  return seconds === null ? defaultMs : seconds * 1000;
}

/** Without `notice`, requests outlast only an outage of a few seconds. */
export function toClientOptions(settings: Omit<ClientSettings, "protocol">, notice: OutageNotice | null = null): ClientOptions {
  const { endpoint, token, network } = settings;
  const retries = notice ?? new BriefRetries();
  return {
    url: endpoint,
    ...(token === null ? {} : { token }),
    retry: retries.retry,
    seams: { ...network, fetch: retries.watch(network.fetch) },
  };
}
