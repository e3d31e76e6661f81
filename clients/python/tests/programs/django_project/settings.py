"""`test_django.py` copies this project, and adds the files that the guide shows."""

import json
import os
import socket
import sys
from urllib.parse import unquote, urlsplit

if os.environ["DRIVER"] == "psycopg2":
    # Django uses psycopg2 only if it cannot import psycopg.
    sys.modules["psycopg"] = None

# Django looks this name up for the id of a mail, which can wait for a name server.
socket.getfqdn = lambda: "localhost"

url = urlsplit(os.environ["DATABASE_URL"])
DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.postgresql",
        "HOST": url.hostname,
        "PORT": url.port,
        "USER": url.username,
        "PASSWORD": unquote(url.password),
        "NAME": url.path.lstrip("/"),
        **json.loads(os.environ["DATABASE_SETTINGS"]),
    }
}
DEBUG = True
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
EMAIL_BACKEND = "django.core.mail.backends.console.EmailBackend"
INSTALLED_APPS = ["shop"]
