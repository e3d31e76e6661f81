import os

INSTALLED_APPS = ["picomq_client.django"]
TASKS = {
    "default": {
        "BACKEND": "picomq_client.django.backend.PicoBackend",
        "QUEUES": [os.environ["QUEUE"]],
        "OPTIONS": {"task_modules": ["shop.crashes"], "queue_settings": {"attempts_max": 100, "backoff": 0}},
    }
}
