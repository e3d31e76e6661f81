/** A throwaway certificate authority for tests, built with `openssl`. Its keys are elliptic-curve keys, which take milliseconds. */
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { connect } from "node:tls";
import { type CertificatePair, parseCertificatePair } from "../../src/io/tls/certificate-pair.ts";

const NEW_KEY = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes"];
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

export function openssl(...args: readonly string[]): Buffer {
  const { exitCode, stdout, stderr } = Bun.spawnSync(["openssl", ...args]);
  if (exitCode !== 0) throw new Error(`openssl ${args.join(" ")} failed: ${stderr}`);
  return stdout;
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
  readonly root: string;
  #issuedCount = 0;

  constructor() {
    this.#create("root", null, 3650, ["basicConstraints=critical,CA:TRUE"]);
    this.#create("intermediate", "root", 3650, ["basicConstraints=critical,CA:TRUE"]);
    this.root = readFileSync(this.rootPath, "utf8");
  }

  /** `names` is a list of subject alternative names as `openssl` writes it. */
  issue({ names = LOOPBACK_NAMES, days = 90 } = {}): IssuedCertificate {
    const name = `leaf-${++this.#issuedCount}`;
    const { certPath, keyPath } = this.#create(name, "intermediate", days, ["basicConstraints=CA:FALSE", `subjectAltName=${names}`]);
    const cert = readFileSync(certPath, "utf8") + readFileSync(join(this.directory, "intermediate.crt"), "utf8");
    writeFileSync(certPath, cert);
    const flags = ["--tls-cert", certPath, "--tls-key", keyPath, "--tls-ca", this.rootPath];
    return { cert, key: readFileSync(keyPath, "utf8"), certPath, keyPath, flags };
  }

  [Symbol.dispose](): void {
    rmSync(this.directory, { recursive: true, force: true });
  }

  #create(name: string, issuer: string | null, days: number, extensions: readonly string[]): { certPath: string; keyPath: string } {
    const base = join(this.directory, name);
    const signer = issuer === null ? [] : ["-CA", join(this.directory, `${issuer}.crt`), "-CAkey", join(this.directory, `${issuer}.key`)];
    const fields = ["-subj", `/CN=${name}`, "-days", String(days), ...extensions.flatMap((extension) => ["-addext", extension])];
    openssl("req", "-x509", ...NEW_KEY, ...signer, ...fields, "-keyout", `${base}.key`, "-out", `${base}.crt`);
    return { certPath: `${base}.crt`, keyPath: `${base}.key` };
  }
}
