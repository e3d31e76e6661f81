"""Chooses a request's proxy from `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`.

`test/client/http/proxy-cases.json` holds the cases of both clients. They differ only in that this one connects directly in a few more.
"""

from __future__ import annotations

import contextlib
import ipaddress
import os
import re
import urllib.parse
import urllib.request

DEFAULT_PORTS = {"http": 80, "https": 443}
NAME_AND_PORT = re.compile(r"(?:\*?\.)?(?P<name>.+?)(?::(?P<port>[0-9]+))?")


def proxy_for(url: urllib.parse.SplitResult) -> str:
    """Returns the proxy, or an empty text for a direct connection.

    The system's own settings are left out, because reading them crashes a forked process on macOS.
    """
    proxies = urllib.request.getproxies_environment()
    if url.scheme not in proxies:
        return ""
    host = _canonical_host(url.hostname or "")
    # Python's own rules know no ranges or wildcards, but they exempt some hosts that ours do not, such as 10.0.0.1 for `.0.1`.
    if _is_loopback(host) or urllib.request.proxy_bypass(url.netloc):
        return ""
    no_proxy = proxies.get("no") or os.environ.get("NO_PROXY", "")
    exemptions = no_proxy.lower().replace(",", " ").split()
    port = url.port or DEFAULT_PORTS[url.scheme]
    return "" if any(_is_exempt(host, port, exemption) for exemption in exemptions) else proxies[url.scheme]


def _is_exempt(host: str, port: int, exemption: str) -> bool:
    """An exemption is `*`, a range of addresses, or a host with an optional port. A name also covers the names below it."""
    if exemption in ("*", host):
        return True
    if "/" in exemption:
        return _is_in_range(host, exemption)
    parts = NAME_AND_PORT.fullmatch(exemption)
    if parts is None or parts["port"] not in (None, str(port)):
        return False
    host_in_url = f"[{host}]" if ":" in host else host
    return parts["name"] == host_in_url or (_parse_address(host) is None and host.endswith(f".{parts['name']}"))


def _is_in_range(host: str, address_range: str) -> bool:
    """A name is in no range, because only the proxy may be able to resolve it."""
    try:
        return ipaddress.ip_address(host) in ipaddress.ip_network(address_range, strict=False)
    except ValueError:
        return False


def _is_loopback(host: str) -> bool:
    address = _parse_address(host)
    return host == "localhost" if address is None else address.is_loopback


def _canonical_host(host: str) -> str:
    """Returns an address in its shortest form, and a name in ASCII."""
    address = _parse_address(host)
    if address is not None:
        return str(address)
    with contextlib.suppress(UnicodeError):
        return host.encode("idna").decode()
    return host


def _parse_address(host: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    try:
        return ipaddress.ip_address(host)
    except ValueError:
        return None
