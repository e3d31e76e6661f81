"""Throwaway nodes for an application's tests. Only `picomq_client.testing.plugin` needs pytest."""

from ._failing_steps import fail_each_step_once
from ._failures import raise_error
from ._fast_forward import fast_forward
from ._node import TestPico, start_pico, start_pico_async

__all__ = ["TestPico", "fail_each_step_once", "fast_forward", "raise_error", "start_pico", "start_pico_async"]
