/** Finds TLS settings that are valid but probably not what the operator wants. */
import { type CertificatePair, coversHost, namesOf } from "../../io/tls/certificate-pair.ts";
import { isLoopback, isWildcardAddress, type Settings, streamListenersOf } from "./settings.ts";

/** Returns one warning per advertised URL at which clients or other nodes would fail to connect. */
export function advertisedUrlWarnings(
  settings: Pick<Settings, "metadata" | "pico" | "durableStreams" | "kafka">,
  pair: CertificatePair,
): string[] {
  return [...httpWarnings(settings, pair), ...kafkaWarnings(settings, pair)];
}

/** Kafka clients verify the advertised host even on a single node. A listener that was left on loopback is probably unused. */
function kafkaWarnings({ kafka }: Pick<Settings, "kafka">, pair: CertificatePair): string[] {
  if (!kafka || (kafka.advertised === null && isLoopback(kafka.listen.host))) return [];
  const { host } = kafka.advertised ?? kafka.listen;
  return coversHost(pair, host) ? [] : [uncoveredHost(pair, host, "--kafka-advertise")];
}

function uncoveredHost(pair: CertificatePair, host: string, flag: string): string {
  return `the TLS certificate is for ${namesOf(pair)}, not for the advertised host ${host}; add that host to it, or set ${flag}`;
}

function httpWarnings(settings: Pick<Settings, "metadata" | "pico" | "durableStreams">, pair: CertificatePair): string[] {
  return streamListenersOf(settings).flatMap(({ listener: { advertisedUrl, listen }, urlFlag }) => {
    if (advertisedUrl?.startsWith("http://")) return [`${urlFlag} is ${advertisedUrl}, but the listener uses TLS; change it to https`];
    // Nobody is sent to the advertised URL of a node that does not share its database.
    if (settings.metadata.kind !== "postgres") return [];
    const host = advertisedUrl === null ? listen.host : new URL(advertisedUrl).hostname;
    if (isWildcardAddress(host) || coversHost(pair, host)) return [];
    return [uncoveredHost(pair, host, urlFlag)];
  });
}
