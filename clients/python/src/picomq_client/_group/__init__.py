"""Consumer groups. `member.py` explains the membership, and `consumer.py` when a record counts as handled."""
