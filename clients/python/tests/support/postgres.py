"""Runs a real Postgres, the one that the server's own tests use."""

import subprocess

from .node import ROOT, bun
from .waiting import WAIT_SECONDS_MAX


class Postgres:
    def __init__(self):
        command = [bun(), ROOT / "test/e2e/python/postgres-bridge.ts"]
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def create_database(self):
        """Returns the URL of a new, empty database."""
        print("create", file=self._process.stdin, flush=True)
        url = self._process.stdout.readline().strip()
        assert url, "Postgres has not started"
        return url

    def stop(self):
        self._process.communicate(timeout=WAIT_SECONDS_MAX)
