/**
 * The promise that a handler gets from `next`. It tells the worker whether the handler awaits it, or passes it to a combinator such as
 * `Promise.race`. A race with a timer starts no other operation, so the worker has no other sign of it, and its loser would take a message
 * that nothing reads.
 *
 * The language defines what each use does to a promise whose `constructor` is `Promise`:
 * - `await` reads `constructor`, and does not call `then`.
 * - A combinator reads `constructor`, and immediately calls `then` with functions of the runtime.
 * - An `await` that is compiled for an old runtime does the same, but with functions of the program.
 * - A return from an async function calls `then` without reading `constructor`.
 *
 * A race around an async function that awaits the promise is not seen. That function does get the message.
 */

export interface PromiseWatcher {
  onAwait(): void;
  onCombine(): void;
}

/** The promises that its methods return are watched too, because a race often tags each branch's value with `then`. */
export class LonePromise<Value> extends Promise<Value> {
  readonly #watcher: PromiseWatcher;
  /** True from a read of `constructor` until the next microtask. */
  #isBeingAdopted = false;
  /** True while a native method runs, which reads `constructor` too. */
  #isInNativeMethod = false;

  static {
    Object.defineProperty(LonePromise.prototype, "constructor", {
      get(this: object): PromiseConstructor {
        if (#watcher in this && !this.#isInNativeMethod) this.#noteAdoption();
        return Promise;
      },
    });
  }

  constructor(source: Promise<Value>, watcher: PromiseWatcher) {
    super((resolve, reject) => void source.then(resolve, reject));
    this.#watcher = watcher;
  }

  // biome-ignore lint/suspicious/noThenProperty: this is a promise.
  override then<Fulfilled = Value, Rejected = never>(
    onFulfilled?: ((value: Value) => Fulfilled | PromiseLike<Fulfilled>) | null,
    onRejected?: ((reason: unknown) => Rejected | PromiseLike<Rejected>) | null,
  ): Promise<Fulfilled | Rejected> {
    if (this.#isBeingAdopted && isMadeByRuntime(onFulfilled)) this.#watcher.onCombine();
    else if (typeof onFulfilled === "function") this.#watcher.onAwait();
    return new LonePromise(this.#toPlainPromise().then(onFulfilled, onRejected), this.#watcher);
  }

  override finally(onFinally?: (() => void) | null): Promise<Value> {
    return new LonePromise(this.#toPlainPromise().finally(onFinally), this.#watcher);
  }

  #toPlainPromise(): Promise<Value> {
    this.#isInNativeMethod = true;
    const plain = super.then();
    this.#isInNativeMethod = false;
    return plain;
  }

  #noteAdoption(): void {
    this.#watcher.onAwait();
    this.#isBeingAdopted = true;
    void Promise.resolve().then(() => {
      this.#isBeingAdopted = false;
    });
  }
}

/** A bound function shows native code too, but has a name. */
function isMadeByRuntime(callback: unknown): boolean {
  return typeof callback === "function" && callback.name === "" && String(callback).includes("[native code]");
}
