"""Each driver runs outbox statements in one transaction, in the way that the guide shows, and then commits or rolls back."""

import asyncio
import contextlib
from functools import partial

import asyncpg
import psycopg
import psycopg2
from sqlalchemy import NullPool, create_engine, make_url
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session


def with_cursor(module, url, statements, *, commit):
    with contextlib.closing(module.connect(url)) as connection, connection.cursor() as cursor:
        for statement in statements:
            cursor.execute(*statement)
        if commit:
            connection.commit()


def with_session(driver, url, statements, *, commit):
    engine = create_engine(make_url(url).set(drivername=f"postgresql+{driver}"), poolclass=NullPool)
    with Session(engine) as session:
        for statement in statements:
            session.execute(statement.for_sqlalchemy())
        if commit:
            session.commit()


def with_async_session(driver, url, statements, *, commit):
    async def run():
        engine = create_async_engine(make_url(url).set(drivername=f"postgresql+{driver}"), poolclass=NullPool)
        async with AsyncSession(engine) as session:
            for statement in statements:
                await session.execute(statement.for_sqlalchemy())
            if commit:
                await session.commit()

    asyncio.run(run())


def with_asyncpg(url, statements, *, commit):
    async def run():
        connection = await asyncpg.connect(url)
        await connection.execute("BEGIN")
        for statement in statements:
            await connection.execute(*statement.for_asyncpg())
        await connection.execute("COMMIT" if commit else "ROLLBACK")
        await connection.close()

    asyncio.run(run())


DRIVERS = {
    "psycopg": partial(with_cursor, psycopg),
    "psycopg2": partial(with_cursor, psycopg2),
    "asyncpg": with_asyncpg,
    "Session on psycopg": partial(with_session, "psycopg"),
    "Session on psycopg2": partial(with_session, "psycopg2"),
    "AsyncSession on psycopg": partial(with_async_session, "psycopg"),
    "AsyncSession on asyncpg": partial(with_async_session, "asyncpg"),
}
