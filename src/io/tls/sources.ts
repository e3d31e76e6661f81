/** A node's TLS material, which follows its files: the certificate that it serves, and the roots that it trusts in other nodes. */
import { createSecureContext, getCACertificates, type SecureContext } from "node:tls";
import type { Clock } from "../../lib/clock.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import { invalidFile, type NamedFile } from "../storage/file/named-file.ts";
import { type CertificatePair, namesOf, parseCertificatePair, toPem, validityProblem } from "./certificate-pair.ts";
import { type FileContent, parseCertificates } from "./pem.ts";
import { type Renewable, WatchedFiles } from "./watched-files.ts";

export type CertificateSource = Renewable<CertificatePair>;

export interface ListenerTls {
  readonly certificates: CertificateSource;
  /** Called if the port cannot be bound again for a renewal. The listener no longer accepts connections then. */
  readonly onLost: (error: unknown) => void;
}

/** How other nodes are verified. Without a context, the default roots apply. */
export interface Trust {
  readonly secureContext?: SecureContext;
}

export interface TrustSource {
  /**
   * Replaced whenever the connections to other nodes should be replaced too: when the roots change, and when this node's certificate
   * does. Nodes tend to renew together, and a node that renews closes its idle connections.
   */
  readonly current: Trust;
}

export interface CertificateFiles {
  readonly cert: NamedFile;
  readonly key: NamedFile;
}

export interface TlsSettings {
  /** If null, the listeners use plain HTTP. */
  readonly certificate: CertificateFiles | null;
  /** Roots trusted in other nodes, besides the default ones. */
  readonly ca: NamedFile | null;
}

export interface TlsSources {
  readonly certificate: CertificateSource | null;
  readonly trust: TrustSource;
  /** Reads the files now, without waiting for the next poll. */
  reload(): Promise<void>;
}

export interface TlsSourcesDeps {
  readonly clock: Clock;
  readonly log: Pick<Logger, "info" | "warn">;
  /** Ends the polling. */
  readonly stopping: AbortSignal;
  /** @default reads the file system */
  readonly load?: (file: NamedFile) => Promise<Uint8Array>;
}

/** Rejects with `settings` if a file is unusable. */
export async function openTlsSources(settings: TlsSettings, deps: TlsSourcesDeps): Promise<TlsSources> {
  const certificate = settings.certificate === null ? null : await watchCertificate(settings.certificate, deps);
  const roots = settings.ca === null ? null : await watchRoots(settings.ca, deps);
  const newTrust = (): Trust => (roots === null ? {} : { secureContext: roots.current });
  const trust = { current: newTrust() };
  for (const source of [certificate, roots]) {
    source?.subscribe(() => {
      trust.current = newTrust();
    });
  }
  return {
    certificate,
    trust,
    async reload() {
      await roots?.reload();
      await certificate?.reload();
    },
  };
}

async function watchCertificate(files: CertificateFiles, deps: TlsSourcesDeps): Promise<WatchedFiles<"cert" | "key", CertificatePair>> {
  const { clock, log } = deps;
  const parse = ({ cert, key }: Readonly<Record<"cert" | "key", FileContent>>, current: CertificatePair | null): CertificatePair => {
    const pair = parseCertificatePair(cert, key);
    const problem = validityProblem(pair, clock.nowMs());
    if (problem === null) return pair;
    const error = invalidFile(cert.file, problem);
    if (current !== null) throw error;
    // The node starts anyway, so that it picks up the renewal.
    log.warn("clients will reject the TLS certificate", { reason: error.message });
    return pair;
  };
  const watched = await WatchedFiles.open({ ...deps, what: "TLS certificate", files, parse }, deps.stopping);
  const fieldsOf = (pair: CertificatePair) => ({ names: namesOf(pair), expiresAt: new Date(pair.expiresAtMs).toISOString() });
  log.info("TLS certificate loaded", fieldsOf(watched.current));
  watched.subscribe((pair) => log.info("TLS certificate reloaded", fieldsOf(pair)));
  return watched;
}

async function watchRoots(file: NamedFile, deps: TlsSourcesDeps): Promise<WatchedFiles<"ca", SecureContext>> {
  // `ca` replaces the default roots, which include those of NODE_EXTRA_CA_CERTS. One shared context saves parsing them per connection.
  const parse = ({ ca }: { readonly ca: FileContent }): SecureContext =>
    createSecureContext({ ca: [...parseCertificates(ca).map(toPem), ...getCACertificates("default")] });
  const watched = await WatchedFiles.open({ ...deps, what: "trusted roots", files: { ca: file }, parse }, deps.stopping);
  watched.subscribe(() => deps.log.info("trusted roots reloaded"));
  return watched;
}
