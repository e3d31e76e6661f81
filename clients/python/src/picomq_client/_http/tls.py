"""The TLS contexts of one client in one process.

Loading the system's certificates costs far more than a handshake, so all connections share them. They are loaded for the first TLS
connection, and again for the first one after their file has changed, so that a running worker follows the rotation of an authority.
"""

from __future__ import annotations

import os
import ssl
import threading
from collections.abc import Callable
from dataclasses import dataclass

import urllib3.util.ssl_

#: From version 2.4 on, urllib3 applies the strict checks that are Python's default since 3.13.
IS_URLLIB3_STRICT = hasattr(urllib3.util.ssl_, "VERIFY_X509_STRICT")


@dataclass(frozen=True)
class TlsOptions:
    ssl_context: ssl.SSLContext | None
    ca_file: str | None


class TlsContexts:
    def __init__(self, options: TlsOptions) -> None:
        self._options = options
        self._own = _CachedContext(options.ca_file)
        self._given = _CachedContext(options.ca_file)

    def for_server(self) -> ssl.SSLContext:
        given = self._options.ssl_context
        if given is None:
            return self._own.get(self._create)
        return self._given.get(lambda: self._prepare(given))

    def for_tunnel(self) -> ssl.SSLContext:
        """Returns the context for an HTTPS proxy. The user's context, with its client certificate, is meant for the server."""
        return self._own.get(self._create)

    def _create(self) -> ssl.SSLContext:
        # urllib3's own function recurses without end if gevent has patched `ssl` after the import of urllib3.
        context = ssl.create_default_context(cafile=self._options.ca_file)
        context.minimum_version = ssl.TLSVersion.TLSv1_2
        context.hostname_checks_common_name = False
        if self._options.ca_file is not None or not IS_URLLIB3_STRICT:
            # The flag rejects many private authorities that curl and Node accept, such as one without `keyUsage`.
            # The chain, the dates and the host name are verified without it.
            context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        given = self._options.ssl_context
        if given is not None and given.verify_mode == ssl.CERT_NONE:
            # As in urllib3, a user who turns verification off does so for the proxy too.
            context.check_hostname = False
            context.verify_mode = ssl.CERT_NONE
        return context

    def _prepare(self, given: ssl.SSLContext) -> ssl.SSLContext:
        if ssl.SSLContext.__module__ == "gevent.ssl" and type(given) is ssl.SSLContext.__base__:
            # A context from before gevent's patching is unusable: its setters recurse without end, and its sockets block all greenlets.
            # It cannot be copied, but gevent's subclass adds only methods.
            given.__class__ = ssl.SSLContext
        if self._options.ca_file is not None:
            given.load_verify_locations(self._options.ca_file)
        return given


class _CachedContext:
    """Keeps a context until `ca_file` changes or, without one, the system's certificates do."""

    def __init__(self, ca_file: str | None) -> None:
        self._ca_file = ca_file
        # Reentrant, because a signal handler may use the client while its thread is loading.
        self._lock = threading.RLock()
        self._context: ssl.SSLContext | None = None
        self._version: object = None

    def get(self, load: Callable[[], ssl.SSLContext]) -> ssl.SSLContext:
        with self._lock:
            try:
                # The version is read first, so that a change during the load causes another load.
                version = self._current_version()
                if self._context is None or version != self._version:
                    self._context = load()
                    self._version = version
            except OSError as error:
                if self._ca_file is None:
                    raise
                # This is retried like a failed connection, because the file may be in the middle of its replacement.
                raise OSError(f"cannot load ca_file {self._ca_file!r}: {error}; pass a readable file with certificates in PEM") from error
            return self._context

    def _current_version(self) -> object:
        if self._ca_file is not None:
            return _file_version(self._ca_file)
        system = ssl.get_default_verify_paths()
        return [_file_version(path) for path in (system.cafile, system.capath) if path]


def _file_version(path: str) -> object:
    """Follows links, because Kubernetes updates a mounted file by replacing one."""
    status = os.stat(path)
    return (status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns)
