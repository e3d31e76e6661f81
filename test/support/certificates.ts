/** A throwaway certificate authority for tests. */
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { connect } from "node:tls";
import { type CertificatePair, parseCertificatePair } from "../../src/io/tls/certificate-pair.ts";
import { createIdentity } from "./x509.ts";

const AUTHORITY_DAYS = 3650;
const LOOPBACK_NAMES = "DNS:localhost,IP:127.0.0.1,IP:::1";

export interface IssuedCertificate {
  /** The leaf, followed by the intermediate that signed it. */
  readonly cert: string;
  readonly key: string;
  readonly certPath: string;
  readonly keyPath: string;
  /** The flags of a node that serves this certificate and trusts its authority. */
  readonly flags: readonly string[];
}

export function pairOf({ cert, key }: { readonly cert: string | Uint8Array; readonly key: string | Uint8Array }): CertificatePair {
  return parseCertificatePair(
    { file: { origin: "--tls-cert", path: "/tls/cert" }, bytes: Buffer.from(cert) },
    { file: { origin: "--tls-key", path: "/tls/key" }, bytes: Buffer.from(key) },
  );
}

/** Opens a new connection, verifies it against `ca`, and returns the SHA-256 fingerprint of the server's certificate. */
export async function servedFingerprint(url: string, ca: string): Promise<string> {
  const { hostname, port } = new URL(url);
  const socket = connect({ host: hostname, port: Number(port), ca });
  try {
    await once(socket, "secureConnect");
    return socket.getPeerCertificate().fingerprint256;
  } finally {
    socket.destroy();
  }
}

/** Signs through an intermediate, so that a client can verify a certificate only if the server sends the whole chain. */
export class TestAuthority {
  readonly directory = mkdtempSync(join(tmpdir(), "pico-tls-"));
  readonly rootPath = join(this.directory, "root.crt");
  /** A client that trusts two roots with the same name tries only one of them. */
  readonly #root = createIdentity({ commonName: basename(this.directory), issuer: null, days: AUTHORITY_DAYS, serverNames: null });
  readonly #intermediate = createIdentity({ commonName: "intermediate", issuer: this.#root, days: AUTHORITY_DAYS, serverNames: null });
  readonly root = this.#root.certificate;
  #issuedCount = 0;

  constructor() {
    writeFileSync(this.rootPath, this.root);
  }

  /** `names` is a list of subject alternative names as `openssl` writes it. */
  issue({ names = LOOPBACK_NAMES, days = 90 } = {}): IssuedCertificate {
    const commonName = `leaf-${++this.#issuedCount}`;
    const leaf = createIdentity({ commonName, issuer: this.#intermediate, days, serverNames: names.split(",") });
    const cert = leaf.certificate + this.#intermediate.certificate;
    const key = leaf.privateKey.export({ type: "pkcs8", format: "pem" }).toString();
    const certPath = join(this.directory, `${commonName}.crt`);
    const keyPath = join(this.directory, `${commonName}.key`);
    writeFileSync(certPath, cert);
    writeFileSync(keyPath, key, { mode: 0o600 });
    const flags = ["--tls-cert", certPath, "--tls-key", keyPath, "--tls-ca", this.rootPath];
    return { cert, key, certPath, keyPath, flags };
  }

  [Symbol.dispose](): void {
    rmSync(this.directory, { recursive: true, force: true });
  }
}
