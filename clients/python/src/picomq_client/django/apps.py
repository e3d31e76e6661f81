"""Gives the app a label, which would otherwise be `django`."""

from django.apps import AppConfig


class PicoConfig(AppConfig):
    name = "picomq_client.django"
    label = "picomq"
    verbose_name = "PicoMQ"
