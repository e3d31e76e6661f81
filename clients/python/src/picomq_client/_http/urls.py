"""Checks the URLs of servers."""

from __future__ import annotations

import re
import urllib.parse
from collections.abc import Sequence

from .proxy_environment import DEFAULT_PORTS

EXPECTED_URL = "pass a URL such as http://127.0.0.1:4437"
#: A comma within a path stays.
URL_SEPARATOR = re.compile(r"\s*,\s*(?=https?:)", re.IGNORECASE)


def checked_urls(url: str | Sequence[str]) -> tuple[str, ...]:
    """Takes a list, or a text with commas between the URLs. The result is sorted, so that equal lists give equal results."""
    if isinstance(url, str):
        listed: Sequence[str] = URL_SEPARATOR.split(url)
    elif isinstance(url, list | tuple):
        listed = url
    else:
        raise TypeError(f"the server's URL is {url!r}; {EXPECTED_URL}, or a list of them")
    if not listed:
        raise ValueError(f"the list of the server's URLs is empty; {EXPECTED_URL}")
    urls = tuple(sorted({checked_url(each) for each in listed}))
    if len({urllib.parse.urlsplit(each).scheme for each in urls}) > 1:
        raise ValueError(f"the server's URLs mix http and https: {', '.join(urls)}; use one scheme for all")
    if len({urllib.parse.urlsplit(each).path for each in urls}) > 1:
        raise ValueError(f"the server's URLs have different paths: {', '.join(urls)}; use the same path in all")
    return urls


def have_common_url(first: str, second: str) -> bool:
    """Takes two checked lists with commas between their URLs. Each names one cluster, so both name the same if they overlap."""
    return not set(map(normalized, URL_SEPARATOR.split(first))).isdisjoint(map(normalized, URL_SEPARATOR.split(second)))


def checked_url(url: str) -> str:
    if not isinstance(url, str):
        raise TypeError(f"the server's URL is {url!r}; {EXPECTED_URL}")
    if "@" in url:
        raise ValueError("the server's URL has a user name or a password; leave them out, and pass a token")
    parts = urllib.parse.urlsplit(url.strip())
    if not names_server(parts) or "," in parts.netloc or parts.query or parts.fragment:
        raise ValueError(f"invalid server URL {without_query(url)!r}: {EXPECTED_URL}")
    return parts.geturl().rstrip("/")


def names_server(url: urllib.parse.SplitResult) -> bool:
    try:
        return url.scheme in ("http", "https") and bool(url.hostname) and url.port != 0
    except ValueError:
        return False


def without_query(url: str) -> str:
    """The query of a redirect's target may hold a signature."""
    return url.partition("?")[0]


def normalized(url: str) -> str:
    """Returns a valid URL of a server in a form that is the same however it spells its host and port."""
    parts = urllib.parse.urlsplit(url)
    return f"{parts.scheme}://{parts.netloc.lower().removesuffix(f':{DEFAULT_PORTS[parts.scheme]}')}{parts.path}"


def server_url_of(target: str, path: str) -> str:
    """Returns the URL of the node to which a request with this path has been redirected. A proxy may mount a node under a path."""
    url = without_query(target)
    suffix = without_query(path)
    return normalized(url.removesuffix(suffix) if url.endswith(suffix) else urllib.parse.urljoin(url, "/").rstrip("/"))
