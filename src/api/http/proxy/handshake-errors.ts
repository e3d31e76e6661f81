/** Explains why a TLS handshake with another node failed, in terms of flags. */
import { messageOf } from "../../../lib/errors.ts";

/** Returns null if `error` is not about TLS. */
export function describeHandshakeError(error: unknown): string | null {
  const code = error instanceof Error && "code" in error ? String(error.code) : "";
  if (code === "ERR_TLS_CERT_ALTNAME_INVALID") {
    return "its TLS certificate does not name its advertised host; add that host to the certificate, or change the node's --http-address";
  }
  if (code === "CERT_HAS_EXPIRED") return "its TLS certificate has expired; renew it";
  if (code === "CERT_NOT_YET_VALID") return "its TLS certificate is not valid yet; check the clocks";
  if (code === "ERR_SSL_WRONG_VERSION_NUMBER") return "it advertises https but does not use TLS; check its --http-address and --tls-cert";
  if (!/CERT|UNABLE_TO_VERIFY|INVALID_CA|INVALID_PURPOSE/.test(code)) return null;
  return `its TLS certificate is not trusted: ${messageOf(error)}; pass its root with --tls-ca, and put intermediates in its --tls-cert`;
}
