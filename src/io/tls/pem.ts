/** Parses PEM files of certificates and private keys. Errors are `settings` errors that name the file and never repeat its content. */
import { createPrivateKey, type KeyObject, X509Certificate } from "node:crypto";
import { decodeSavedText } from "../../lib/encoding/saved-text.ts";
import { invalidFile, type NamedFile } from "../storage/file/named-file.ts";

const BLOCK = /-----BEGIN ([A-Z0-9 ]+)-----(.*?)-----END \1-----/gs;
/** The tag of an ASN.1 sequence, which starts every DER and PKCS #12 file. */
const DER_SEQUENCE = 0x30;
const KEY_ENCODINGS: Readonly<Record<string, "pkcs8" | "pkcs1" | "sec1">> = {
  "PRIVATE KEY": "pkcs8",
  "RSA PRIVATE KEY": "pkcs1",
  "EC PRIVATE KEY": "sec1",
};

export interface FileContent {
  readonly file: NamedFile;
  readonly bytes: Uint8Array;
}

interface Block {
  readonly label: string;
  readonly body: string;
}

/** Returns the certificates in file order. Other blocks are ignored, so that one file can hold the key too. */
export function parseCertificates(content: FileContent): readonly [X509Certificate, ...X509Certificate[]] {
  const { file } = content;
  const blocks = parseBlocks(content, "openssl x509 -inform der -in FILE");
  const [first, ...rest] = blocks
    .filter(({ label }) => label === "CERTIFICATE")
    .map(({ body }, index) => {
      try {
        return new X509Certificate(Buffer.from(body, "base64"));
      } catch {
        throw invalidFile(file, `is damaged: certificate ${index + 1} cannot be decoded; copy the file again`);
      }
    });
  if (first !== undefined) return [first, ...rest];
  if (blocks.some(isPrivateKey)) throw invalidFile(file, "contains a private key but no certificate; the key belongs in --tls-key");
  throw invalidFile(file, `contains ${describeBlocks(blocks)}; expected -----BEGIN CERTIFICATE-----`);
}

export function parsePrivateKey(content: FileContent): KeyObject {
  const { file } = content;
  const blocks = parseBlocks(content, "openssl pkey -inform der -in FILE");
  const block = blocks.find(isPrivateKey);
  if (block === undefined && blocks.some(({ label }) => label === "CERTIFICATE")) {
    throw invalidFile(file, "contains a certificate but no private key; the certificate belongs in --tls-cert");
  }
  if (block?.label === "ENCRYPTED PRIVATE KEY" || block?.body.includes("4,ENCRYPTED")) {
    throw invalidFile(file, "is encrypted; remove the passphrase with openssl pkey -in FILE -out NEW-FILE");
  }
  const type = KEY_ENCODINGS[block?.label ?? ""];
  if (block === undefined || type === undefined) {
    throw invalidFile(file, `contains ${describeBlocks(blocks)}; expected -----BEGIN PRIVATE KEY-----`);
  }
  try {
    return createPrivateKey({ key: Buffer.from(block.body, "base64"), format: "der", type });
  } catch {
    throw invalidFile(file, "is damaged, or its key type is not supported; use an RSA, P-256, P-384 or Ed25519 key");
  }
}

/** `convertDer` is the command that converts a DER file of the expected kind. */
function parseBlocks({ file, bytes }: FileContent, convertDer: string): readonly Block[] {
  // Secret stores and templates often turn line ends into the two characters `\n`.
  const text = decodeSavedText(bytes).replace(/\\[rn]/g, "\n");
  if (text.trim() === "") throw invalidFile(file, "is empty");
  const blocks = [...text.matchAll(BLOCK)].map(([, label = "", body = ""]) => ({ label, body }));
  if (text.split("-----BEGIN").length - 1 > blocks.length) {
    throw invalidFile(file, "is incomplete: a BEGIN line has no matching END line; copy the file again");
  }
  if (blocks.length === 0 && bytes[0] === DER_SEQUENCE && text.includes("\ufffd")) {
    throw invalidFile(file, `is binary, not PEM; convert DER with ${convertDer}, or PKCS #12 with openssl pkcs12 -nodes -in FILE`);
  }
  return blocks;
}

function isPrivateKey({ label }: Block): boolean {
  return label.endsWith("PRIVATE KEY");
}

function describeBlocks([first]: readonly Block[]): string {
  return first === undefined ? "no PEM data" : `a PEM block of type ${first.label}`;
}
