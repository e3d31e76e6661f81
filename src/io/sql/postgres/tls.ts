/** Converts the TLS settings to the driver's options. */
import fs from "node:fs";
import tls from "node:tls";
import { decodeSavedText } from "../../../lib/encoding/saved-text.ts";
import { messageOf, PicoError } from "../../../lib/errors.ts";
import type { PostgresTls } from "./config.ts";

export interface DriverTls {
  readonly ssl: false | "prefer" | tls.ConnectionOptions;
  readonly sslnegotiation: "direct" | null;
}

/** Reads the files each time, so that new connections use renewed ones. Throws `database_failed` if a file cannot be read. */
export function tlsOptions(settings: PostgresTls, host: string): DriverTls {
  const { mode, rootCertificatePath, certificatePath, keyPath, keyPassword, versionMin, isDirect } = settings;
  if (mode === "disable") return { ssl: false, sslnegotiation: null };
  // The driver falls back to plaintext only for this exact string.
  if (mode === "prefer") return { ssl: "prefer", sslnegotiation: null };
  const isVerified = mode !== "require" || rootCertificatePath !== null;
  const ssl: tls.ConnectionOptions = {
    rejectUnauthorized: isVerified,
    // The driver names no host for an IP address, so the default check would compare the certificate with something else.
    checkServerIdentity: (_name, certificate) => (mode === "verify-full" ? tls.checkServerIdentity(host, certificate) : undefined),
    minVersion: versionMin ?? "TLSv1.2",
    ...(isVerified ? { ca: rootCertificatePath === null ? systemAuthorities() : readPem("sslrootcert", rootCertificatePath) } : {}),
    ...(certificatePath === null ? {} : { cert: readPem("sslcert", certificatePath) }),
    ...(keyPath === null ? {} : { key: readPem("sslkey", keyPath) }),
    ...(keyPassword === undefined ? {} : { passphrase: keyPassword }),
  };
  if (keyPath !== null) assertUsableKey(ssl);
  return { ssl, sslnegotiation: isDirect ? "direct" : null };
}

/** The driver does not catch what `tls.connect` throws, so a bad key would be an unhandled rejection there. */
function assertUsableKey(ssl: tls.ConnectionOptions): void {
  try {
    tls.createSecureContext(ssl);
  } catch (error) {
    const message = `cannot use the database's client certificate: ${messageOf(error)}; check sslcert, sslkey and sslpassword`;
    throw new PicoError("database_failed", message, {}, error);
  }
}

/** The operating system's authorities, and the runtime's own, because a small container image may have none. */
function systemAuthorities(): string[] {
  return [...new Set([...tls.getCACertificates("system"), ...tls.getCACertificates("default")])];
}

/** `parameter` is the URL parameter that specified the file. */
function readPem(parameter: string, path: string): string {
  try {
    return decodeSavedText(fs.readFileSync(path));
  } catch (error) {
    throw new PicoError("database_failed", `cannot read the ${parameter} file of the database: ${messageOf(error)}`, { path }, error);
  }
}
