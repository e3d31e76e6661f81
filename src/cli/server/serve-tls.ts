/** Reads the TLS flags of `pico serve`. The files are read when the node starts. */
import { resolve } from "node:path";
import type { NamedFile } from "../../io/storage/file/named-file.ts";
import type { TlsSettings } from "../../io/tls/sources.ts";
import { PicoError } from "../../lib/errors.ts";
import type { FlagValues } from "../framework/flag-values.ts";

/** PEM text, also in base64 as Kubernetes shows secrets. */
const PEM_TEXT = /-----BEGIN|^LS0tLS1CRUdJTi|\n/;

/** Returns undefined if no TLS flag is set. Throws `settings`. */
export function readTlsSettings(values: FlagValues, workingDirectory: string): TlsSettings | undefined {
  const cert = readFileFlag(values, "--tls-cert", workingDirectory);
  const key = readFileFlag(values, "--tls-key", workingDirectory);
  const ca = readFileFlag(values, "--tls-ca", workingDirectory);
  if (cert !== null && key !== null) return { certificate: { cert, key }, ca };
  const given = cert ?? key;
  if (given === null) return ca === null ? undefined : { certificate: null, ca };
  const missing = cert === null ? "--tls-cert" : "--tls-key";
  throw new PicoError(
    "settings",
    `${given.origin} needs ${missing} too; if one file holds both the certificate and the key, pass it to both`,
    {
      flag: missing,
    },
  );
}

function readFileFlag(values: FlagValues, flag: string, workingDirectory: string): NamedFile | null {
  const given = values.text(flag);
  if (given === null) return null;
  const { text, origin } = given;
  // An error about a missing file would print the key.
  if (PEM_TEXT.test(text)) throw new PicoError("settings", `${origin} takes the path of a PEM file, not its content`, { flag: origin });
  return { path: resolve(workingDirectory, text), origin };
}
