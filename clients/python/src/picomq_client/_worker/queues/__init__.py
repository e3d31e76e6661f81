"""How a worker reaches its queues, and which of them it serves next."""
