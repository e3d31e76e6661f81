from picomq_client import PermanentError

from .waiting import wait_until


def send_dead_letters(queue, values):
    """Sends jobs to an empty queue and fails them. Returns their references once the dead letters are stored."""

    def fail(job):
        raise PermanentError(f"cannot run {job.json()}")

    refs = queue.send_many(values)
    queue.work(fail, until_empty=True)
    wait_until(lambda: len(list(queue.dead_letters())) == len(refs))
    return refs
