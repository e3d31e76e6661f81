"""The Flask application that the guide's last block imports."""

import os

from flask import Flask, current_app
from shop.queues import pico

app = Flask(__name__)
app.teardown_appcontext(lambda error: print("torn down"))
emails = pico.queue(os.environ["QUEUE"])


def send_receipt(job):
    return current_app.name
