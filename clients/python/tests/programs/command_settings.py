import os

INSTALLED_APPS = ["picomq_client.django"]
TASKS = {
    "default": {
        "BACKEND": "picomq_client.django.backend.PicoBackend",
        "QUEUES": [os.environ["QUEUE"]],
        "OPTIONS": {"task_modules": ["command_tasks"]},
    }
}
