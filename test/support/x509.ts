/** Encodes and signs X.509 certificates (RFC 5280) with P-256 keys, so that tests of TLS need no `openssl`. */
import { generateKeyPairSync, type KeyObject, randomBytes, sign, X509Certificate } from "node:crypto";

const DAY_MS = 86_400_000;

/** The DER tags. Those from 0x80 on have a meaning only at their place in a certificate. */
const TAG = {
  boolean: 0x01,
  integer: 0x02,
  bitString: 0x03,
  octetString: 0x04,
  objectId: 0x06,
  utf8String: 0x0c,
  utcTime: 0x17,
  generalizedTime: 0x18,
  sequence: 0x30,
  set: 0x31,
  dnsName: 0x82,
  ipAddress: 0x87,
  version: 0xa0,
  extensions: 0xa3,
};

const TRUE = encode(TAG.boolean, Buffer.of(0xff));
const VERSION_3 = encode(TAG.version, encode(TAG.integer, Buffer.of(2)));
const ECDSA_WITH_SHA256 = sequence(objectId("2a8648ce3d040302"));
const COMMON_NAME = objectId("550403");
const BASIC_CONSTRAINTS = objectId("551d13");
const SUBJECT_ALTERNATIVE_NAME = objectId("551d11");

export interface Identity {
  readonly commonName: string;
  readonly privateKey: KeyObject;
  /** In PEM. */
  readonly certificate: string;
}

export interface CertificateOptions {
  readonly commonName: string;
  /** Null for a self-signed certificate. */
  readonly issuer: Identity | null;
  readonly days: number;
  /** The names of a server, such as `DNS:localhost` or `IP:127.0.0.1`. Null for a certificate authority. */
  readonly serverNames: readonly string[] | null;
}

/** Creates a key, and a certificate for it that is valid from now on. */
export function createIdentity({ commonName, issuer, days, serverNames }: CertificateOptions): Identity {
  const { publicKey, privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
  const signer = issuer ?? { commonName, privateKey };
  const nowMs = Date.now();
  // The first byte keeps the number positive.
  const serialNumber = encode(TAG.integer, Buffer.of(1), randomBytes(15));
  const signed = sequence(
    VERSION_3,
    serialNumber,
    ECDSA_WITH_SHA256,
    distinguishedName(signer.commonName),
    sequence(time(nowMs), time(nowMs + days * DAY_MS)),
    distinguishedName(commonName),
    publicKey.export({ type: "spki", format: "der" }),
    encode(TAG.extensions, extensionsOf(serverNames)),
  );
  const unusedBitCount = Buffer.of(0);
  const signature = encode(TAG.bitString, unusedBitCount, sign("sha256", signed, signer.privateKey));
  return { commonName, privateKey, certificate: new X509Certificate(sequence(signed, ECDSA_WITH_SHA256, signature)).toString() };
}

function extensionsOf(serverNames: readonly string[] | null): Buffer {
  if (serverNames === null) {
    const isCritical = TRUE;
    const isAuthority = TRUE;
    return sequence(sequence(BASIC_CONSTRAINTS, isCritical, encode(TAG.octetString, sequence(isAuthority))));
  }
  return sequence(
    sequence(BASIC_CONSTRAINTS, encode(TAG.octetString, sequence())),
    sequence(SUBJECT_ALTERNATIVE_NAME, encode(TAG.octetString, sequence(...serverNames.map(serverName)))),
  );
}

function serverName(name: string): Buffer {
  if (name.startsWith("DNS:")) return encode(TAG.dnsName, Buffer.from(name.slice("DNS:".length)));
  if (name === "IP:::1") return encode(TAG.ipAddress, Buffer.alloc(15), Buffer.of(1));
  if (/^IP:[\d.]+$/.test(name)) return encode(TAG.ipAddress, Buffer.from(name.slice("IP:".length).split(".").map(Number)));
  throw new Error(`invalid server name "${name}": expected DNS:HOST, IP: with an IPv4 address, or IP:::1`);
}

function distinguishedName(commonName: string): Buffer {
  return sequence(encode(TAG.set, sequence(COMMON_NAME, encode(TAG.utf8String, Buffer.from(commonName)))));
}

/** A year before 2050 must be written with two digits. */
function time(atMs: number): Buffer {
  const date = new Date(atMs);
  const text = date.toISOString().replaceAll(/[-:T]|\.\d+/g, "");
  return date.getUTCFullYear() < 2050 ? encode(TAG.utcTime, Buffer.from(text.slice(2))) : encode(TAG.generalizedTime, Buffer.from(text));
}

function objectId(hex: string): Buffer {
  return encode(TAG.objectId, Buffer.from(hex, "hex"));
}

function sequence(...parts: readonly Uint8Array[]): Buffer {
  return encode(TAG.sequence, ...parts);
}

function encode(tag: number, ...parts: readonly Uint8Array[]): Buffer {
  const content = Buffer.concat(parts);
  return Buffer.concat([Buffer.of(tag), encodeLength(content.length), content]);
}

/** Supports lengths below 64 KiB. */
function encodeLength(length: number): Buffer {
  if (length < 0x80) return Buffer.of(length);
  return length < 0x100 ? Buffer.of(0x81, length) : Buffer.of(0x82, length >> 8, length & 0xff);
}
