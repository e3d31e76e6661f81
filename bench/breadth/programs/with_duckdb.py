"""The tasks of DuckDB, on one thread. `source` and `output` are paths, whose extensions give the formats."""

import duckdb
from harness import INPUT, run_task, tally

database = duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False, "autoload_known_extensions": False})


def count_rows(query: str, path: str) -> None:
    """The query selects a count and a sum of cents first."""
    [(tally["count"], tally["cents"], *_)] = database.execute(query, [path]).fetchall()


def convert() -> None:
    """Writes the events as CSV or Parquet."""
    events = database.read_json(INPUT["file"])
    if INPUT["output"].endswith(".csv"):
        events.write_csv(INPUT["output"])
    else:
        events.write_parquet(INPUT["output"])


def to_json() -> None:
    """Turns each row into a JSON object, as an import does."""
    reader = "read_csv(?, all_varchar = true)" if INPUT["source"].endswith(".csv") else "read_parquet(?)"
    count_rows(f"SELECT count(*), sum(cents::BIGINT), sum(strlen(to_json(event))) FROM {reader} AS event", INPUT["source"])


def export() -> None:
    """Writes each event's text, with its key and a position, as Parquet."""
    query = "SELECT row_number() OVER () AS seq, json ->> 'customer' AS key, json AS value FROM read_ndjson_objects(?)"
    database.sql(query, params=[INPUT["file"]]).write_parquet(INPUT["output"])


def count_exported() -> None:
    count_rows("SELECT count(*), sum((value ->> 'cents')::BIGINT) FROM read_parquet(?)", INPUT["source"])


def search() -> None:
    count_rows("SELECT count(*), sum(cents) FROM read_ndjson(?, columns = {cents: 'BIGINT'}) WHERE cents > 0", INPUT["file"])


run_task(convert, to_json, export, count_exported, search)
