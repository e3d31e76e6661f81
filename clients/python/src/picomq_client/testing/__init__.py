"""Throwaway nodes for an application's tests. Only `picomq_client.testing.plugin` needs pytest."""

from ._failures import raise_error
from ._node import TestPico, start_pico, start_pico_async

__all__ = ["TestPico", "raise_error", "start_pico", "start_pico_async"]
