"""The name under which `Job.next` stores its wait."""

#: It keeps the wait apart from the job's signals.
NEXT_SUFFIX = " (next)"
