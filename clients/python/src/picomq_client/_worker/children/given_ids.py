"""The ids that a handler has given to children in one delivery.

A queue drops the second job with an id as a duplicate, so its parent would take the result of the first for work that never ran.
"""

from __future__ import annotations

from dataclasses import dataclass

from ..._errors import PermanentError
from .names import mistake_in_call
from .new_children import NewChildren


@dataclass(frozen=True)
class _IdUse:
    name: str
    index: int
    content_digest: str


class GivenIds:
    def __init__(self) -> None:
        self._uses_by_queue: dict[str, dict[str, _IdUse]] = {}

    def add(self, name: str, children: NewChildren) -> PermanentError | None:
        """Notes the ids of a call. Returns an error if one of them already belongs to a different child."""
        uses = self._uses_by_queue.setdefault(children.queue.name, {})
        own_uses: dict[str, _IdUse] = {}
        mistake = None
        for index, child_id in children.ids_by_index.items():
            use = _IdUse(name, index, children.content_digests[index])
            first = uses.get(child_id)
            # A step that is tried again repeats its calls, perhaps with fresh values.
            if first is None or first.name == name:
                first = own_uses.setdefault(child_id, use)
            if mistake is None and first.content_digest != use.content_digest:
                mistake = _reused_id(child_id, use, first)
        uses.update(own_uses)
        return mistake


def _reused_id(child_id: str, use: _IdUse, first: _IdUse) -> PermanentError:
    children = f"its child {use.index}, and child {first.index} of {first.name!r}"
    remedy = "give this call's children ids of their own, for example with the call's name and the item's id"
    return mistake_in_call(use.name, f"would give the id {child_id!r} to different children ({children}), so only one would run; {remedy}")
