"""PicoMQ in a Django project. Only this package needs Django.

`DjangoJob` is the hook for a worker's `around`. The module `backend` has the backend for `django.tasks`. With this package in
`INSTALLED_APPS`, `manage.py picomq_worker` runs those tasks.
"""

from ._hook import DjangoJob

__all__ = ["DjangoJob"]
