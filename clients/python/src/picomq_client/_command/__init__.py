"""The command `picomq-worker`, and the parts that it shares with the management command for Django."""
