"""The names of a call's records, and the default ids of its children. They must equal those of the TypeScript client.

- `resize` lists all children.
- `resize (partial 0)` comes before the first send of a list. It has only the digests of the children, which fix their ids.
- `resize (partial 17)` follows that if the sends were interrupted. It lists the 17 children that were sent, with their indexes.
- `resize (redriven 1)` comes last, and lists the dead children that have been redriven.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence
from typing import Literal

from ..._errors import PermanentError

#: Leaves room for a suffix within the limit of a step's name, and keeps a default id within the limit of ids.
NAME_CHARACTERS_MAX = 240
WITH_SUFFIX = re.compile(r"(?P<name>.+) \((?P<suffix>partial|redriven) [0-9]+\)", re.DOTALL)


def with_suffix(name: str, suffix: Literal["partial", "redriven"], count: int) -> str:
    return f"{name} ({suffix} {count})"


def default_child_ids(parent_ref: str, name: str, digests: Sequence[str]) -> list[str]:
    """Each id ends in the number of earlier children with the same digest. A plain call that needs a default id has no digest.

    With the child's index instead, a list that has changed since a restore lost its records would have its new children dropped as
    duplicates of others.
    """
    if not digests:
        return [f"{parent_ref} {name} 0"]
    ids = []
    counts_by_digest: Counter[str] = Counter()
    for digest in digests:
        ids.append(f"{parent_ref} {digest} {name} {counts_by_digest[digest]}")
        counts_by_digest[digest] += 1
    return ids


def check_call_name(name: str) -> None:
    # The server counts UTF-16 code units.
    length = len(name.encode("utf-16-le", "surrogatepass")) // 2
    if length > NAME_CHARACTERS_MAX:
        raise mistake_in_call(name, f"has a name of {length} characters; use at most {NAME_CHARACTERS_MAX}")
    if WITH_SUFFIX.fullmatch(name):
        raise mistake_in_call(name, "has a name whose ending is reserved; leave out the parentheses")


def mistake_in_call(name: str, problem: str) -> PermanentError:
    return PermanentError(f"the call {name!r} {problem}")
