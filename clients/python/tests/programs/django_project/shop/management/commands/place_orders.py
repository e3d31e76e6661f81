"""Places two orders with a module of the guide, and rolls the first one back."""

import importlib

from django.core.management.base import BaseCommand
from django.db import connection, transaction


class Command(BaseCommand):
    def add_arguments(self, parser):
        parser.add_argument("module")

    def handle(self, module, **options):
        place_order = importlib.import_module(module).place_order
        with transaction.atomic():
            place_order("rolled-back@example.com")
            transaction.set_rollback(True)
        place_order("committed@example.com")
        print(connection.Database.__name__)
