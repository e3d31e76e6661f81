"""Says what to do about a failed TLS handshake, from its cause and from the options that the user has given."""

from __future__ import annotations

import ssl

from .tls import TlsOptions

# These are OpenSSL's `X509_V_ERR_` codes, for which Python has no names.
NOT_YET_VALID = 9
EXPIRED = 10
WRONG_HOST_CODES = {62, 64}
#: The issuer is missing or self-signed, or the trusted authority has the issuer's name but another key.
UNKNOWN_AUTHORITY_CODES = {2, 7, 18, 19, 20, 21, 27}
#: Only `VERIFY_X509_STRICT` causes these, for example for a missing `keyUsage` or key identifier.
STRICT_CHECK_CODES = {78, *range(80, 94)}


def tls_remedy(error: BaseException, options: TlsOptions, *, is_from_proxy: bool) -> str | None:
    """Returns None unless the error is one of TLS that a retry would meet again."""
    peer = "the proxy" if is_from_proxy else "the server"
    if isinstance(error, ssl.SSLCertVerificationError):
        # A context that verifies with the operating system, such as that of truststore, may give no code.
        return _certificate_remedy(getattr(error, "verify_code", None), options, peer)
    if isinstance(error, ssl.SSLError) and getattr(error, "reason", None) in ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE"):
        return f"{peer} does not seem to use TLS, so try http://"
    return None


def _certificate_remedy(code: int | None, options: TlsOptions, peer: str) -> str:
    if code == EXPIRED:
        return f"renew the certificate of {peer} or of its authority, or correct this machine's clock"
    if code == NOT_YET_VALID:
        return "check the clocks of this machine and of the certificate's issuer"
    if code in WRONG_HOST_CODES:
        return f"use a host that {peer}'s certificate lists in subjectAltName, or reissue it with this host"
    if code in UNKNOWN_AUTHORITY_CODES:
        return f"check that {peer} sends its intermediate certificates; {_trust_remedy(options)}"
    if code in STRICT_CHECK_CODES:
        cause = "the certificate or its authority fails the strict checks that are Python's default since 3.13"
        if options.ssl_context is not None:
            return f"{cause}, so reissue it, or set ssl_context.verify_flags &= ~ssl.VERIFY_X509_STRICT"
        return f"{cause}, so reissue it, or pass the authority's file as ca_file, to which they do not apply"
    return f"inspect the certificates of {peer} and of its authority with openssl verify, and replace the faulty one"


def _trust_remedy(options: TlsOptions) -> str:
    if options.ca_file is not None:
        return f"if it does, its root authority is missing from {options.ca_file!r}, so add it to that file"
    if options.ssl_context is not None:
        return "if it does, your ssl_context lacks its root authority, so add it with load_verify_locations"
    return "if the certificate is from your own authority, pass its file as ca_file"
