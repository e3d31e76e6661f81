/**
 * Preloaded by the test runner. The thread of a SQLite store that has closed serves the next store, because starting a thread is
 * more than a third of the cost of a node in the test's process.
 *
 * A thread is kept only if it has confirmed `stop`, after which it holds no state. Any other is terminated, as in production.
 * A test that watches or configures threads does so with a subclass of `Worker`, and always gets a new one.
 */
import type { SqliteRequest, SqliteResponse } from "../../src/io/sql/sqlite/worker-messages.ts";

const SQLITE_WORKER_URL = new URL("../../src/io/sql/sqlite/worker.ts", import.meta.url).href;
const IDLE_THREADS_MAX = 4;

const RealWorker = globalThis.Worker;
const idleThreads: Worker[] = [];

/** The part of `Worker` that a store uses. */
class BorrowedThread extends EventTarget {
  onmessage: ((event: MessageEvent<SqliteResponse>) => void) | null = null;
  onerror: ((event: ErrorEvent) => void) | null = null;
  #thread: Worker | null = idleThreads.pop() ?? new RealWorker(SQLITE_WORKER_URL);
  #lastRequest: SqliteRequest | null = null;
  #hasStopped = false;
  readonly #onClose = (): void => void this.dispatchEvent(new Event("close"));

  constructor() {
    super();
    const thread = this.#thread as Worker;
    thread.ref();
    thread.addEventListener("close", this.#onClose);
    thread.onerror = (event) => this.onerror?.(event);
    thread.onmessage = (event: MessageEvent<SqliteResponse>) => {
      const { id, isError } = event.data;
      this.#hasStopped = this.#lastRequest?.call.method === "stop" && this.#lastRequest.id === id && !isError;
      // The caller of `close` resumes within this handler, and `expect().rejects` would then run the event loop inside it. A thread delivers
      // no message while one is being handled, so the next store to borrow it would wait in vain.
      if (this.#hasStopped) setImmediate(() => this.onmessage?.(event));
      else this.onmessage?.(event);
    };
  }

  postMessage(request: SqliteRequest, moved: ArrayBuffer[]): void {
    this.#lastRequest = request;
    this.#hasStopped = false;
    this.#thread?.postMessage(request, moved);
  }

  terminate(): void {
    const thread = this.#thread;
    if (thread === null) return;
    this.#thread = null;
    if (!this.#hasStopped || idleThreads.length === IDLE_THREADS_MAX) return void thread.terminate();
    thread.removeEventListener("close", this.#onClose);
    thread.onerror = null;
    thread.onmessage = null;
    thread.unref();
    idleThreads.push(thread);
    // The store fails any call that it has sent since, when it hears that the thread has ended.
    setImmediate(this.#onClose);
  }
}

const ReusingWorker: typeof Worker = new Proxy(RealWorker, {
  construct(target, [url, options], newTarget) {
    const isPlainSqliteThread = newTarget === ReusingWorker && String(url) === SQLITE_WORKER_URL && options === undefined;
    return isPlainSqliteThread ? new BorrowedThread() : Reflect.construct(target, [url, options], newTarget);
  },
});

globalThis.Worker = ReusingWorker;
