/** A promise that knows whether anything has begun to await it. */
export class WatchedPromise<Value> extends Promise<Value> {
  isAwaited = false;

  /** The promises that are derived from it are ordinary ones. */
  static override get [Symbol.species](): PromiseConstructor {
    return Promise;
  }

  /** The new promise may reject without a handler. */
  static following<Value>(source: Promise<Value>): WatchedPromise<Value> {
    const watched = new WatchedPromise<Value>((resolve, reject) => void source.then(resolve, reject));
    watched.catch(() => {});
    watched.isAwaited = false;
    return watched;
  }

  // biome-ignore lint/suspicious/noThenProperty: it is a promise, and `await` calls this method of a subclass.
  override then<Fulfilled = Value, Rejected = never>(
    onFulfilled?: ((value: Value) => Fulfilled | PromiseLike<Fulfilled>) | null,
    onRejected?: ((reason: unknown) => Rejected | PromiseLike<Rejected>) | null,
  ): Promise<Fulfilled | Rejected> {
    this.isAwaited = true;
    return super.then(onFulfilled, onRejected);
  }
}
