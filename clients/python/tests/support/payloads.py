"""Stores a payload without the client under test."""

import hashlib

import urllib3


def append_payload(node, path, data):
    description = {"stream": path, "size": len(data), "sha256": hashlib.sha256(data).hexdigest(), "contentType": "image/png"}
    reservation = node.request("POST", "/_sys/payloads", description).json()
    assert urllib3.request("PUT", reservation["upload"]["url"], body=data, headers=reservation["upload"]["headers"]).status == 200
    node.request("POST", path, headers={"pico-payload": reservation["ticket"]})
