"""Runs each argument as a DuckDB statement, and prints the rows of all as one JSON array."""
import json
import sys

import duckdb

database = duckdb.connect(config={"autoinstall_known_extensions": False})
print(json.dumps([database.execute(statement).fetchall() for statement in sys.argv[1:]], default=str))
