"""The generic classes at run time. mypy checks their static types with the programs in `typed_programs`."""

import subprocess
import sys
from typing import get_args, get_origin

import pytest

from picomq_client import DeadLetter, Job, ListedJob, Queue, QueueSchedule, Record


@pytest.mark.parametrize("generic", [DeadLetter, Job, ListedJob, Queue, QueueSchedule, Record])
def test_a_class_takes_the_type_of_its_body(generic):
    assert get_origin(generic[int]) is generic
    assert get_args(generic[int]) == (int,)


def test_the_package_does_not_need_typing_extensions():
    program = "import sys; sys.modules['typing_extensions'] = None; from picomq_client import Queue; Queue[int]"
    assert subprocess.run([sys.executable, "-c", program]).returncode == 0
