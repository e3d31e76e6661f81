/** How the CLI connects: the certificate authorities that it trusts, and the HTTP version. */
import fs from "node:fs/promises";
import { dirname, resolve } from "node:path";
import { type Fetch, STREAMED_UPLOAD, type Upload } from "../../client/core/environment.ts";
import { messageOf } from "../../lib/errors.ts";
import { errnoOf } from "../../storage/file/errors.ts";
import { type FlagValues, invalidFlagValue, type RawValue } from "../framework/flag-values.ts";
import type { ProgramProcess } from "../framework/program-process.ts";
import { decodeText } from "../framework/text-file.ts";
import { type NamedProfile, requireConfigPath } from "../profiles/config-file.ts";

const PEM_CERTIFICATE = /-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g;

export interface Network {
  readonly fetch: Fetch;
  readonly upload: Upload;
}

/** Throws `settings`. */
export async function readNetwork(values: FlagValues, self: ProgramProcess, profile: NamedProfile): Promise<Network> {
  const isHttp2 = values.switch("--http2") ?? profile.isHttp2;
  const file = values.text("--tls-ca") ?? caFileOf(profile, self);
  const options = file === null ? {} : { tls: { ca: await withDefaultAuthorities(await readCertificates(file, self)) } };
  return {
    fetch: isHttp2 ? preferHttp2(options) : (url, init) => fetch(url, { ...init, ...options }),
    upload: (url, init) => fetch(url, { ...init, ...STREAMED_UPLOAD, ...options }),
  };
}

/** Returns the certificates of a PEM file. Throws `settings`. */
export async function readCertificates(file: RawValue, self: ProgramProcess): Promise<readonly string[]> {
  const bytes = await fs.readFile(resolve(self.workingDirectory, file.text)).catch((error: unknown) => {
    throw invalidFlagValue(file, `cannot be read: ${messageOf(error)}`);
  });
  const certificates = decodeText(bytes)?.match(PEM_CERTIFICATE) ?? [];
  const { X509Certificate } = await import("node:crypto");
  try {
    // The runtime would report an unusable certificate as a mistyped URL.
    if (certificates.length > 0) return certificates.map((text) => new X509Certificate(text).toString());
  } catch (error) {
    throw invalidFlagValue(file, `has a damaged certificate: ${messageOf(error)}; copy the file again`);
  }
  throw invalidFlagValue(file, "has no certificate; use a PEM file, in which each starts with -----BEGIN CERTIFICATE-----");
}

function caFileOf({ name, tlsCa }: NamedProfile, self: ProgramProcess): RawValue | null {
  return tlsCa === null ? null : { text: resolve(dirname(requireConfigPath(self)), tlsCa), origin: `profiles.${name}.tls_ca` };
}

/** Payloads go to and from the object store, whose certificate is usually a public one. */
async function withDefaultAuthorities(certificates: readonly string[]): Promise<string[]> {
  const { getCACertificates } = await import("node:tls");
  return [...getCACertificates("default"), ...certificates];
}

/** Bun speaks HTTP/2 only over TLS, and fails in the handshake if the server does not offer it, as most object stores do not. */
function preferHttp2(options: BunFetchRequestInit): Fetch {
  const http1Origins = new Set<string>();
  return async (url, init) => {
    const { origin, protocol } = new URL(url);
    try {
      if (protocol === "https:" && !http1Origins.has(origin)) return await fetch(url, { ...init, ...options, protocol: "http2" });
    } catch (error) {
      if (errnoOf(error) !== "HTTP2Unsupported") throw error;
      http1Origins.add(origin);
    }
    return fetch(url, { ...init, ...options });
  };
}
