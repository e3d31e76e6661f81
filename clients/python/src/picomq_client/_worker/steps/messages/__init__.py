"""`Job.next`, with which a job takes the next job of its key as a message."""
