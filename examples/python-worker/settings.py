INSTALLED_APPS = ["picomq_client.django", "primes"]
TASKS = {"default": {"BACKEND": "picomq_client.django.backend.PicoBackend"}}
