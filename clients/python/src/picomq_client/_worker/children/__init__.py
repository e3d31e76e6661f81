"""The children of `Job.call` and `Job.call_each`. `steps/child_calls.py` connects them to a delivery."""
