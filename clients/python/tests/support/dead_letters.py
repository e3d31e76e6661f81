from picomq_client import PermanentError


def send_dead_letters(queue, values):
    """Sends jobs to an empty queue and fails them. Returns their references."""

    def fail(job):
        raise PermanentError(f"cannot run {job.json()}")

    refs = queue.send_many(values)
    queue.work(fail, until_empty=True)
    return refs
