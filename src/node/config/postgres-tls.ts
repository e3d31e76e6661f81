/** Derives the TLS settings from libpq's parameters. Where they cannot be followed exactly, the result is stricter or an error. */
import { POSTGRES_TLS_MODES, type PostgresTls } from "../../io/sql/postgres/config.ts";
import type { ParameterName, PostgresParameters } from "./postgres-parameters.ts";

type Mode = PostgresTls["mode"];

/** `allow` accepts TLS as well as plaintext, and `no-verify` is node-postgres's name for `require`. */
const MODE_ALIASES = { allow: "prefer", "no-verify": "require" } as const;
const FILES = ["sslrootcert", "sslcert", "sslkey"] as const;
const NO_FILES = { rootCertificatePath: null, certificatePath: null, keyPath: null };

export function readPostgresTls(parameters: PostgresParameters, hasSocket: boolean, resolvePath: (path: string) => string): PostgresTls {
  const { invalid } = parameters;
  const given = readMode(parameters);
  const isDirect = parameters.oneOf("sslnegotiation", ["postgres", "direct"]) === "direct";
  const isTls13 = parameters.oneOf("ssl_min_protocol_version", ["TLSv1", "TLSv1.1", "TLSv1.2", "TLSv1.3"]) === "TLSv1.3";
  // The driver has no channel binding. Its purpose is to expose a man in the middle, and verifying the certificate does that too.
  const isBound = parameters.oneOf("channel_binding", ["disable", "prefer", "require"]) === "require";
  if (isBound && (given === "disable" || hasSocket)) {
    throw invalid(`${parameters.origin("channel_binding")} requires TLS; remove it, or connect over TCP without sslmode=disable`);
  }
  const needingTls: ParameterName[] = FILES.filter((name) => parameters.text(name) !== null);
  if (isDirect) needingTls.push("sslnegotiation");
  if (isTls13) needingTls.push("ssl_min_protocol_version");
  // A URL that turns TLS off overrides the variables, which may be meant for another server.
  const isTurnedOff = given === "disable" && parameters.isGiven("sslmode");
  const conflict = needingTls.find((name) => !isTurnedOff || parameters.isGiven(name));
  const isSystem = parameters.text("sslrootcert") === "system";
  const implied: Mode = isSystem ? "verify-full" : conflict === undefined ? "prefer" : "require";
  const mode = isBound ? "verify-full" : (given ?? implied);
  if (mode === "disable" || mode === "prefer") {
    if (conflict !== undefined) throw invalid(`${parameters.origin(conflict)} needs sslmode=require, verify-ca or verify-full`);
    return { mode, ...NO_FILES };
  }
  if (isSystem && mode !== "verify-full") throw invalid(`${parameters.origin("sslrootcert")} is system, which needs sslmode=verify-full`);
  const file = (name: ParameterName) => {
    const path = parameters.text(name);
    return path === null ? null : resolvePath(path);
  };
  const [certificatePath, keyPath] = [file("sslcert"), file("sslkey")];
  if ((certificatePath === null) !== (keyPath === null)) throw invalid("sslcert and sslkey must be given together");
  return {
    mode,
    rootCertificatePath: isSystem ? null : file("sslrootcert"),
    certificatePath,
    keyPath,
    keyPassword: parameters.text("sslpassword") ?? undefined,
    versionMin: isTls13 ? "TLSv1.3" : undefined,
    isDirect: isDirect || undefined,
  };
}

/** Combines `sslmode` with its older spellings, `ssl=true` and `requiressl=1`. */
function readMode(parameters: PostgresParameters): Mode | null {
  const word = parameters.oneOf("sslmode", [...POSTGRES_TLS_MODES, "allow", "no-verify"]);
  const mode = word === "allow" || word === "no-verify" ? MODE_ALIASES[word] : word;
  const isRequired = parameters.oneOf("ssl", ["true"]) !== null || parameters.oneOf("requiressl", ["0", "1"]) === "1";
  return isRequired && (mode === null || mode === "disable" || mode === "prefer") ? "require" : mode;
}
