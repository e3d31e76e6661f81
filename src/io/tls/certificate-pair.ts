/** A certificate chain with its private key, checked so that a server can start with it. */
import type { KeyObject, X509Certificate } from "node:crypto";
import { isIP } from "node:net";
import { createSecureContext } from "node:tls";
import { messageOf } from "../../lib/errors.ts";
import { invalidFile } from "../storage/file/named-file.ts";
import { type FileContent, parseCertificates, parsePrivateKey } from "./pem.ts";

/** Clients refuse the handshake with a shorter key. */
const RSA_BITS_MIN = 2048;

export interface CertificatePair {
  /** The chain in PEM, leaf first. */
  readonly cert: string;
  /** The private key in PEM. */
  readonly key: string;
  readonly leaf: X509Certificate;
  readonly validFromMs: number;
  readonly expiresAtMs: number;
}

/** Throws `settings`. */
export function parseCertificatePair(certContent: FileContent, keyContent: FileContent): CertificatePair {
  const chain = parseCertificates(certContent);
  const privateKey = parsePrivateKey(keyContent);
  const leaf = chain.find((certificate) => isKeyOf(certificate, privateKey));
  if (leaf === undefined) {
    const { origin, path } = certContent.file;
    throw invalidFile(
      keyContent.file,
      `is not the key of ${origin} ${JSON.stringify(path)}; use the key that the certificate was issued for`,
    );
  }
  const bits = privateKey.asymmetricKeyDetails?.modulusLength ?? RSA_BITS_MIN;
  if (bits < RSA_BITS_MIN) throw invalidFile(keyContent.file, `has only ${bits} bits; use a key with at least ${RSA_BITS_MIN}`);
  const cert = [leaf, ...chain.filter((certificate) => certificate !== leaf)].map(toPem).join("");
  const key = String(privateKey.export({ type: "pkcs8", format: "pem" }));
  try {
    createSecureContext({ cert, key });
  } catch (error) {
    throw invalidFile(certContent.file, `cannot be used for TLS (${messageOf(error)}); use an RSA, P-256, P-384 or Ed25519 key`);
  }
  return { cert, key, leaf, validFromMs: leaf.validFromDate.getTime(), expiresAtMs: leaf.validToDate.getTime() };
}

export function toPem(certificate: X509Certificate): string {
  return `${certificate.toString().trim()}\n`;
}

/** Says why clients reject the certificate at `nowMs`, or returns null if it is valid then. */
export function validityProblem({ validFromMs, expiresAtMs }: CertificatePair, nowMs: number): string | null {
  if (nowMs > expiresAtMs) return `expired at ${new Date(expiresAtMs).toISOString()}; renew it`;
  if (nowMs < validFromMs) return `is not valid before ${new Date(validFromMs).toISOString()}; check this machine's clock`;
  return null;
}

/** `host` is a name or an address, IPv6 with or without brackets. */
export function coversHost({ leaf }: CertificatePair, host: string): boolean {
  const bare = host.replace(/^\[(.*)\]$/, "$1");
  return (isIP(bare) === 0 ? leaf.checkHost(bare) : leaf.checkIP(bare)) !== undefined;
}

export function namesOf({ leaf }: CertificatePair): string {
  return leaf.subjectAltName ?? leaf.subject?.replaceAll("\n", ", ") ?? "no name";
}

/** The runtime throws if it does not support the certificate's key type. */
function isKeyOf(certificate: X509Certificate, key: KeyObject): boolean {
  try {
    return certificate.checkPrivateKey(key);
  } catch {
    return false;
  }
}
