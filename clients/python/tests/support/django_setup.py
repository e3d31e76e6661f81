"""Sets Django up in the process of the tests, which is possible only once. Its databases have no address until a test gives them one."""

import django
from django.conf import settings


def set_up_django():
    if settings.configured:
        return
    databases = {alias: {"ENGINE": "django.db.backends.postgresql"} for alias in ("default", "other")}
    settings.configure(DATABASES=databases, INSTALLED_APPS=["picomq_client.django"], LOGGING_CONFIG=None)
    django.setup()
