import { afterAll, expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { coversHost, validityProblem } from "../../../src/io/tls/certificate-pair.ts";
import { pairOf, TestAuthority } from "../../support/certificates.ts";

const authority = new TestAuthority();
afterAll(() => authority[Symbol.dispose]());
const { cert, key, certPath, keyPath } = authority.issue();
const expected = pairOf({ cert, key });

function openssl(...args: readonly string[]): Buffer {
  const { exitCode, stdout, stderr } = Bun.spawnSync(["openssl", ...args]);
  if (exitCode !== 0) throw new Error(`openssl ${args.join(" ")} failed: ${stderr}`);
  return stdout;
}

function selfSigned(...newKey: readonly string[]): { cert: Buffer; key: Buffer; keyPath: string } {
  const path = join(authority.directory, "self-signed.key");
  const made = openssl("req", "-x509", "-newkey", ...newKey, "-nodes", "-subj", "/CN=localhost", "-keyout", path);
  return { cert: made, key: readFileSync(path), keyPath: path };
}

test("a pair keeps the whole chain", () => {
  expect(expected.cert).toBe(cert);
  expect(expected.expiresAtMs - expected.validFromMs).toBe(90 * 24 * 3600_000);
});

test.each<[string, (text: string) => string | Uint8Array]>([
  ["CRLF and a byte order mark", (text) => `\ufeff${text.replaceAll("\n", "\r\n")}`],
  ["UTF-16", (text) => Buffer.from(`\ufeff${text}`, "utf16le")],
  ["the notes of a PKCS #12 export", (text) => `Bag Attributes\n    localKeyID: 01\n${text}`],
  ["indented lines", (text) => text.replace(/^/gm, "    ")],
  ["escaped line ends", (text) => text.replaceAll("\n", "\\n")],
  ["no line end between blocks", (text) => text.replaceAll("-----\n-----", "----------").trim()],
  ["the key and the chain in one file", () => key + cert],
])("files with %s give the same pair", (_, save) => {
  expect(pairOf({ cert: save(cert), key: save(key) })).toMatchObject({ cert: expected.cert, key: expected.key });
});

test("a chain in reverse order is served leaf first", () => {
  const reversed = cert.split(/(?=-----BEGIN)/).reverse();
  expect(pairOf({ cert: reversed.join(""), key }).cert).toBe(cert);
});

test("traditional EC and RSA keys are accepted", () => {
  const parameters = openssl("ecparam", "-name", "prime256v1");
  expect(pairOf({ cert, key: Buffer.concat([parameters, openssl("ec", "-in", keyPath)]) }).leaf.subject).toBe(expected.leaf.subject);
  const rsa = selfSigned("rsa:2048");
  expect(pairOf({ cert: rsa.cert, key: openssl("rsa", "-traditional", "-in", rsa.keyPath) }).leaf.subject).toBe("CN=localhost");
});

const ENCRYPT = ["-in", keyPath, "-aes128", "-passout", "pass:secret"];

test.each<[string, () => { cert: string | Uint8Array; key: string | Uint8Array }, RegExp]>([
  ["swapped files", () => ({ cert: key, key: cert }), /^--tls-cert "\/tls\/cert" contains a private key but no certificate/],
  ["a certificate as the key", () => ({ cert, key: cert }), /^--tls-key "\/tls\/key" contains a certificate but no private key/],
  ["another certificate's key", () => ({ cert, key: authority.issue().key }), /^--tls-key .* is not the key of --tls-cert "\/tls\/cert"/],
  ["an encrypted key", () => ({ cert, key: openssl("pkey", ...ENCRYPT) }), /^--tls-key .* is encrypted; remove the passphrase/],
  ["a traditional encrypted key", () => ({ cert, key: openssl("ec", ...ENCRYPT) }), /is encrypted/],
  ["a DER certificate", () => ({ cert: openssl("x509", "-in", certPath, "-outform", "der"), key }), /not PEM.*openssl x509 -inform der/],
  ["a DER key", () => ({ cert, key: openssl("pkey", "-in", keyPath, "-outform", "der") }), /not PEM.*openssl pkey -inform der/],
  ["a signing request", () => ({ cert: openssl("req", "-new", "-key", keyPath, "-subj", "/CN=a"), key }), /type CERTIFICATE REQUEST/],
  ["a public key", () => ({ cert, key: openssl("pkey", "-in", keyPath, "-pubout") }), /type PUBLIC KEY; expected/],
  ["a chain that is cut off", () => ({ cert: cert.slice(0, -100), key }), /is incomplete/],
  ["a lost line", () => ({ cert: cert.split("\n").toSpliced(3, 1).join("\n"), key }), /is damaged: certificate 1/],
  ["a damaged key", () => ({ cert, key: key.split("\n").toSpliced(2, 1).join("\n") }), /^--tls-key .* is damaged/],
  ["an empty file", () => ({ cert: "", key }), /is empty/],
  ["other text", () => ({ cert: "404 Not Found", key }), /contains no PEM data/],
  ["a short RSA key", () => selfSigned("rsa:1024"), /has only 1024 bits/],
  ["an unsupported key type", () => selfSigned("ed448"), /use an RSA, P-256, P-384 or Ed25519 key/],
])("the error for %s names the cause", (_, files, message) => {
  const given = files();
  expect(() => pairOf(given)).toThrow(message);
  expect(() => pairOf(given)).not.toThrow(key.split("\n")[1]);
});

test("a certificate is valid between its two dates, and for its own names", () => {
  expect(validityProblem(expected, expected.validFromMs - 1)).toStartWith("is not valid before");
  expect(validityProblem(expected, expected.expiresAtMs)).toBeNull();
  expect(validityProblem(expected, expected.expiresAtMs + 1)).toStartWith("expired at");
  const hosts = ["localhost", "127.0.0.1", "[::1]", "127.0.0.2", "pico.example"];
  expect(hosts.map((host) => coversHost(expected, host))).toEqual([true, true, true, false, false]);
});
