"""Runs the TypeScript client as the other side of a test."""

import json
import subprocess

from .node import ROOT, bun


def run_typescript(role, node, queue):
    """Returns what that role of `typescript-peer.ts` has seen."""
    return json.loads(subprocess.check_output([bun(), ROOT / "test/e2e/python/typescript-peer.ts", role, node.url, queue.name]))
