/** Checks the TLS certificate with its key, its expiry and its names, and the file of trusted roots. */

import { type NamedFile, readNamedFile } from "../../../io/storage/file/named-file.ts";
import { namesOf, parseCertificatePair, validityProblem } from "../../../io/tls/certificate-pair.ts";
import { type FileContent, parseCertificates } from "../../../io/tls/pem.ts";
import type { CertificateFiles } from "../../../io/tls/sources.ts";
import { isPicoError } from "../../../lib/errors.ts";
import { formatCount } from "../../../lib/format-count.ts";
import type { Settings } from "../../config/settings.ts";
import { advertisedUrlWarnings } from "../../config/tls-warnings.ts";
import type { Finding } from "./finding.ts";

const EXPIRY_WARNING_MS = 14 * 24 * 3600_000;

type Result = Omit<Finding, "what">;

export function checkTls(settings: Settings, nowMs: number): readonly Finding[] {
  const { certificate = null, ca = null } = settings.tls ?? {};
  return [
    ...(certificate === null ? [] : findingsOf("TLS certificate", () => checkCertificate(certificate, settings, nowMs))),
    ...(ca === null ? [] : findingsOf("TLS roots", () => [checkRoots(ca, nowMs)])),
  ];
}

function findingsOf(what: string, check: () => readonly Result[]): readonly Finding[] {
  try {
    return check().map((result) => ({ ...result, what }));
  } catch (error) {
    if (!isPicoError(error, "settings")) throw error;
    return [{ level: "fail", what, detail: error.message }];
  }
}

function checkCertificate({ cert, key }: CertificateFiles, settings: Settings, nowMs: number): readonly Result[] {
  const pair = parseCertificatePair(contentOf(cert), contentOf(key));
  const warnings = advertisedUrlWarnings(settings, pair).map((detail): Result => ({ level: "warn", detail }));
  const problem = validityProblem(pair, nowMs);
  if (problem !== null) return [{ level: "warn", detail: `clients will reject ${cert.path}: it ${problem}` }, ...warnings];
  // A short-lived certificate is always near its end, and is usually renewed when a third of its lifetime is left.
  const isEnding = pair.expiresAtMs - nowMs < Math.min(EXPIRY_WARNING_MS, (pair.expiresAtMs - pair.validFromMs) / 4);
  const detail = `matches its key, is for ${namesOf(pair)}, and expires at ${new Date(pair.expiresAtMs).toISOString()}`;
  return [isEnding ? { level: "warn", detail: `${detail}; renew it soon` } : { level: "ok", detail }, ...warnings];
}

function checkRoots(file: NamedFile, nowMs: number): Result {
  const valid = parseCertificates(contentOf(file)).filter(({ validToDate }) => validToDate.getTime() >= nowMs);
  if (valid.length === 0) return { level: "warn", detail: `every certificate in ${file.path} has expired; replace the file` };
  return { level: "ok", detail: `${file.path} has ${formatCount(valid.length, "valid certificate")}` };
}

function contentOf(file: NamedFile): FileContent {
  return { file, bytes: readNamedFile(file) };
}
