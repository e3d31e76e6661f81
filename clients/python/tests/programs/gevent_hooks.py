"""gunicorn's settings for a worker that uses its clients after the fork, but before gevent patches it."""

from gevent_app import use_clients


def post_fork(server, worker):
    use_clients()
