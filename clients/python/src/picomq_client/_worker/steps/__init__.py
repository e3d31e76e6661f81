"""The steps, sleeps and waits of jobs. Start with `delivery.py`."""
