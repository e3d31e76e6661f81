/** Finds TLS settings that are valid but probably not what the operator wants. */
import { type CertificatePair, coversHost, namesOf } from "../tls/certificate-pair.ts";
import { isWildcardAddress, type Settings, streamListenersOf } from "./settings.ts";

/** Returns one warning per advertised URL at which clients or other nodes would fail to connect. */
export function advertisedUrlWarnings(settings: Pick<Settings, "metadata" | "pico" | "durableStreams">, pair: CertificatePair): string[] {
  return streamListenersOf(settings).flatMap(({ listener: { advertisedUrl, listen }, urlFlag }) => {
    if (advertisedUrl?.startsWith("http://")) return [`${urlFlag} is ${advertisedUrl}, but the listener uses TLS; change it to https`];
    // Nobody is sent to the advertised URL of a node that does not share its database.
    if (settings.metadata.kind !== "postgres") return [];
    const host = advertisedUrl === null ? listen.host : new URL(advertisedUrl).hostname;
    if (isWildcardAddress(host) || coversHost(pair, host)) return [];
    return [`the TLS certificate is for ${namesOf(pair)}, not for the advertised host ${host}; add that host to it, or set ${urlFlag}`];
  });
}
