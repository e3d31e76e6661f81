"""The hook that the guide of 0.7.0 told users to paste. It must keep working unchanged."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

from asgiref.sync import AsyncToSync, SyncToAsync, ThreadSensitiveContext
from django import db

# A query after its job's end would take a connection that nothing returns.
refusing_executor = ThreadPoolExecutor()
refusing_executor.shutdown()


class DjangoJob:
    def __init__(self, job):
        self.context = ThreadSensitiveContext()

    def __enter__(self):
        db.reset_queries()  # with DEBUG, Django keeps the text of each query
        db.close_old_connections()

    def __exit__(self, *error):
        db.close_old_connections()  # or an idle thread would keep its connection from the pool

    async def __aenter__(self):
        AsyncToSync.executors.current = None  # under async_to_sync, all jobs would use the caller's thread
        self.thread = ThreadPoolExecutor(max_workers=1)
        SyncToAsync.context_to_thread_executor[self.context] = self.thread
        self.token = SyncToAsync.thread_sensitive_context.set(self.context)

    async def __aexit__(self, *error):
        SyncToAsync.thread_sensitive_context.reset(self.token)
        SyncToAsync.context_to_thread_executor[self.context] = refusing_executor
        await asyncio.wrap_future(self.thread.submit(lambda: None))  # a query may still be running
        # This blocks the event loop briefly, or Django could close an aiterator's cursor there at the same time.
        self.thread.submit(db.connections.close_all).result()
        self.thread.shutdown()
