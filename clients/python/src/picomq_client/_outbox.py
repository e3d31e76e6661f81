"""Builds the statement that inserts jobs into the outbox. It sends no request, so it works while PicoMQ is down.

Whatever the table cannot hold is rejected here, because a failed statement would abort the application's whole transaction.
"""

from __future__ import annotations

import importlib
import json
import re
from collections.abc import Sequence
from typing import Any, NamedTuple, TypedDict

from ._json import encode_json
from ._new_jobs import Inject, NewJob, job_body, job_headers
from ._new_records import Binary
from ._paths import stream_name

ROW_BYTES_MAX = 1024 * 1024
HEADERS_MAX = 256
SOURCE_BYTES_MAX = 1024
CONTROL_CHARACTER = re.compile(r"[\x00-\x1f\x7f-\x9f]")
SURROGATE = re.compile(r"[\ud800-\udfff]")

#: All rows travel in one parameter, because a statement can have only 65,535. It is declared as text, so that no driver encodes it as JSON
#: a second time. The rows get their ids in the order of the list.
INSERT = (
    "INSERT INTO pico_outbox (stream, key, body, headers) SELECT stream, key, body, headers "
    "FROM ROWS FROM (json_to_recordset(CAST(%s AS text)::json) AS (stream text, key text, body text, headers jsonb)) "
    "WITH ORDINALITY ORDER BY ordinality"
)


class OutboxStatement(NamedTuple):
    """An `INSERT` for the application to run in its own Postgres transaction. It has no effect until then.

    With Django, psycopg or psycopg2, run it as `cursor.execute(*statement)`.
    """

    #: The SQL, with the placeholder `%s`.
    text: str
    #: The parameters of `text`.
    values: tuple[str]

    def for_asyncpg(self) -> tuple[str, str]:
        """Returns the SQL with `$1`, and its parameter, for `await connection.execute(*statement.for_asyncpg())`."""
        return self.text % "$1", self.values[0]

    def for_sqlalchemy(self) -> Any:
        """Returns a `TextClause` with its parameter bound, for `session.execute(statement.for_sqlalchemy())`."""
        # SQLAlchemy is not a dependency of this package, but the caller has it.
        sqlalchemy = importlib.import_module("sqlalchemy")
        return sqlalchemy.text(self.text % ":rows").bindparams(rows=self.values[0])


class Row(TypedDict):
    stream: str
    key: str | None
    body: str
    headers: dict[str, str] | None


def to_statement(rows: Sequence[Row]) -> OutboxStatement:
    return OutboxStatement(INSERT, (encode_json(rows).decode(),))


def to_row(source: str, job: NewJob, inject: Inject | None, subject: str) -> Row:
    """Returns a row with the body and headers that `send` would give the job. `subject` names the job in errors."""
    _reject_bytes(subject, job.value)
    row = Row(
        stream=source,
        key=None if job.key is None else _checked_text(f"the key of {subject}", job.key),
        body=job_body(job).decode(),
        headers=_checked_headers(subject, job_headers(job, inject)) or None,
    )
    size = _size_of(row)
    if size > ROW_BYTES_MAX:
        remedy = "save the data in a table of your own, and send its id"
        raise ValueError(f"{subject} has {size} bytes, the limit of the outbox is {ROW_BYTES_MAX}; {remedy}")
    return row


def checked_source(source: str) -> str:
    """Adds the checks that other calls leave to the server, which would reject the row only after the commit."""
    name = stream_name(source)
    if CONTROL_CHARACTER.search(name) or SURROGATE.search(name) or len(name.encode()) > SOURCE_BYTES_MAX:
        raise ValueError(f"invalid source {name!r}; pass a name of at most {SOURCE_BYTES_MAX} bytes of UTF-8, without control characters")
    return name


def _checked_headers(subject: str, headers: Sequence[tuple[str, object]]) -> dict[str, str]:
    if len(headers) > HEADERS_MAX:
        raise ValueError(f"{subject} has {len(headers)} headers, the limit is {HEADERS_MAX}; move some into the value")
    texts: dict[str, str] = {}
    for name, value in headers:
        _checked_text(f"the name of a header of {subject}", name)
        if name in texts:
            raise ValueError(f"{subject} has the header {name!r} twice, but the outbox holds one value for each name; remove one")
        texts[name] = _checked_text(f"the header {name!r} of {subject}", value)
    return texts


def _checked_text(subject: str, value: object) -> str:
    _reject_bytes(subject, value)
    if not isinstance(value, str):
        raise TypeError(f"{subject} is {value!r}, but the outbox holds only text; pass a str")
    if "\0" in value:
        raise ValueError(f"{subject} has a NUL character, which Postgres cannot store; encode it as JSON or base64")
    if SURROGATE.search(value):
        raise ValueError(f"{subject} has a lone surrogate, which Postgres cannot store; encode it as JSON or base64")
    return value


def _reject_bytes(subject: str, value: object) -> None:
    """Also rejects bytes that happen to be valid text, so that a program does not fail only on some of its data."""
    if isinstance(value, Binary):
        raise TypeError(f"{subject} is bytes, but the outbox holds only text; pass a str, such as their base64")


def _size_of(row: Row) -> int:
    """Counts as the table's constraint does. Like `json.dumps`, Postgres prints a space after each colon and comma."""
    headers = "" if row["headers"] is None else json.dumps(row["headers"], ensure_ascii=False)
    return sum(len(text.encode()) for text in (row["stream"], row["key"] or "", row["body"], headers))
