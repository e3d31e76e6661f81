/** Reads the Kafka flags of `pico serve`. Without any of them, the listener must never keep a node from starting. */

import { hostname } from "node:os";
import { GROUP_SESSION_MS_MIN, KAFKA_SESSION_MS_MAX, PARTITIONS_MAX } from "../../domain/limits.ts";
import { isWildcardAddress, type KafkaListenerSettings, type ListenAddress, type Settings } from "../../node/config/settings.ts";
import { type FlagValues, invalidFlagValue, parseListenAddress, type RawValue } from "../framework/flag-values.ts";
import { invalidDuration, parseDuration } from "../framework/quantities.ts";
import { checkFurtherListener } from "./further-listener.ts";
import { type NetworkInterfaces, reachableHosts } from "./own-address.ts";

const KAFKA_PORT = 9092;
const REBALANCE_DELAY_MS_MAX = 300_000;
const OFFSETS_RETENTION_MS_MIN = 60_000;
/** The longest name in DNS. The address must also fit in a heartbeat. */
const HOST_LENGTH_MAX = 253;

/** `settings` are the node's other settings. Throws `settings`. */
export function readKafkaSettings(
  values: FlagValues,
  settings: Settings,
  readInterfaces: () => NetworkInterfaces,
): KafkaListenerSettings | null {
  if (values.isOn("--no-kafka")) return null;
  const given = values.text("--kafka-listen");
  const advertise = values.text("--kafka-advertise");
  const avoidsDefaultPort = advertise === null && mayShareHost(values, settings);
  const listen = given === null ? { host: "127.0.0.1", port: avoidsDefaultPort ? 0 : KAFKA_PORT } : parseAddress(given);
  if (given !== null) checkFurtherListener("--kafka-listen", listen, values, settings);
  return {
    listen,
    // An advertised address would lead to whatever has taken the port.
    isPortOptional: given === null && advertise === null,
    advertised: advertise === null ? defaultAdvertised(listen, settings, readInterfaces) : readAdvertised(advertise),
    createsTopics: !values.isOn("--no-kafka-auto-create"),
    decompresses: !values.isOn("--no-kafka-decompress"),
    partitionsDefault: values.number("--kafka-partitions", 1, PARTITIONS_MAX) ?? undefined,
    sessionTimeoutMs: values.number("--kafka-session-timeout-ms", GROUP_SESSION_MS_MIN, KAFKA_SESSION_MS_MAX) ?? undefined,
    rebalanceDelayMs: values.number("--kafka-rebalance-delay-ms", 0, REBALANCE_DELAY_MS_MAX) ?? undefined,
  };
}

/** Returns undefined if offsets are kept forever. Throws `settings`. */
export function readOffsetsRetention(values: FlagValues): number | undefined {
  const given = values.text("--kafka-offsets-retention");
  if (given === null || given.text === "none") return undefined;
  const retentionMs = parseDuration(given.text);
  if (retentionMs !== null && retentionMs >= OFFSETS_RETENTION_MS_MIN) return retentionMs;
  throw invalidDuration(given, "is not a duration of at least 1m; use a number with m (minutes), h or d, such as 7d, or none");
}

/** Several nodes on one host usually count their admin ports up from 9090, so a node that starts later may need 9092. */
function mayShareHost(values: FlagValues, { metadata, admin, pico, durableStreams }: Settings): boolean {
  const adminPort = admin?.listen.port ?? 0;
  const isClusterNode = metadata.kind === "postgres" || values.text("--node-id") !== null;
  return isClusterNode || (adminPort > 9090 && adminPort < 9100) || (pico ?? durableStreams)?.listen.port === 0;
}

function readAdvertised(given: RawValue): ListenAddress {
  const address = parseAddress(given);
  if (!isWildcardAddress(address.host)) return address;
  throw invalidFlagValue(given, "is not an address that clients can connect to; use this node's host name or IP address");
}

function parseAddress(given: RawValue): ListenAddress {
  if (given.text.includes("://"))
    throw invalidFlagValue(given, "is not an address; use HOST:PORT without a scheme, such as kafka.example.com:9092");
  const address = parseListenAddress(given);
  if (address.host.length > HOST_LENGTH_MAX) throw invalidFlagValue(given, `has a host of more than ${HOST_LENGTH_MAX} characters`);
  return address;
}

/** Kafka clients connect to the advertised address even on a single node, so a wildcard address needs a real host. */
function defaultAdvertised(listen: ListenAddress, settings: Settings, readInterfaces: () => NetworkInterfaces): ListenAddress | null {
  if (!isWildcardAddress(listen.host)) return null;
  const url = (settings.pico ?? settings.durableStreams)?.advertisedUrl ?? null;
  if (url !== null) return { host: new URL(url).hostname.replace(/^\[(.*)\]$/, "$1"), port: listen.port };
  const [only, ...others] = reachableHosts(listen, readInterfaces());
  return { host: only !== undefined && others.length === 0 ? only : hostname(), port: listen.port };
}
