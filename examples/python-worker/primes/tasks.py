import math

from django.tasks import task


@task
def count_primes(below: int) -> int:
    """Keeps a core busy. Put your own work here; it may run more than once, if a worker dies."""
    return sum(all(number % divisor for divisor in range(2, math.isqrt(number) + 1)) for number in range(2, below))
