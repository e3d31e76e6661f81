/** How the CLI connects: the certificate authorities that it trusts, and the HTTP version. */
import { dirname, resolve } from "node:path";
import { type Fetch, STREAMED_UPLOAD, type Upload } from "../../client/core/environment.ts";
import { withPriority } from "../../client/http/priority-fetch.ts";
import type { SharedNodes } from "../../client/http/transport.ts";
import { errnoOf } from "../../io/storage/file/errors.ts";
import { readNamedFile } from "../../io/storage/file/named-file.ts";
import { parseCertificates } from "../../io/tls/pem.ts";
import type { FlagValues, RawValue } from "../framework/flag-values.ts";
import type { ProgramProcess } from "../framework/program-process.ts";
import { type NamedProfile, requireConfigPath } from "../profiles/config-file.ts";
import { withTlsDetection } from "./tls-detection.ts";

/** A command may have several clients, each of which should know the nodes that any of them has learned. */
export interface Network extends SharedNodes {
  readonly fetch: Fetch;
  readonly upload: Upload;
}

/** Throws `settings`. */
export async function readNetwork(values: FlagValues, self: ProgramProcess, profile: NamedProfile): Promise<Network> {
  const isHttp2 = values.switch("--http2") ?? profile.isHttp2;
  const file = values.text("--tls-ca") ?? caFileOf(profile, self);
  const options = file === null ? {} : { tls: { ca: await withDefaultAuthorities(readCertificates(file, self)) } };
  const send = isHttp2 ? preferHttp2(options) : withPriority((url, init) => fetch(url, { ...init, ...options }), options.tls);
  return {
    knownNodes: new Map(),
    fetch: withTlsDetection(send),
    upload: (url, init) => fetch(url, { ...init, ...STREAMED_UPLOAD, ...options }),
  };
}

/** Returns the certificates of a PEM file. The runtime would report an unusable one as a mistyped URL. Throws `settings`. */
export function readCertificates({ text, origin }: RawValue, self: ProgramProcess): readonly string[] {
  const file = { path: resolve(self.workingDirectory, text), origin };
  return parseCertificates({ file, bytes: readNamedFile(file) }).map(String);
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
