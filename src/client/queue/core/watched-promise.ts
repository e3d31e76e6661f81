/**
 * The promise that a handler gets for a step, sleep, wait or call. It tells the worker each time that the handler awaits it, or passes it
 * to a combinator such as `Promise.race`. `await` skips the `then` of a native promise, but calls that of a subclass.
 *
 * It cannot tell when the handler stops waiting, as it does after a race.
 *
 * Its rejection never counts as unhandled. Of two operations that are started together, the second may be awaited only in a later delivery.
 */

/** `wantsValue` is false if the handler has only attached a `catch`. */
type OnAwait = (how: { readonly wantsValue: boolean }) => void;

export class WatchedPromise<Value> extends Promise<Value> {
  #onAwait: OnAwait = () => {};

  static override get [Symbol.species](): PromiseConstructor {
    return Promise;
  }

  static of<Value>(source: Promise<Value>, onAwait: OnAwait): Promise<Value> {
    const watched = new WatchedPromise<Value>((resolve, reject) => void source.then(resolve, reject));
    watched.catch(() => {});
    watched.#onAwait = onAwait;
    return watched;
  }

  /** Like `source.then`, for the client's own conversions of a result. `source` counts as awaited only when the returned promise is. */
  static convert<Value, Converted>(source: Promise<Value>, onFulfilled: (value: Value) => Converted | Promise<never>): Promise<Converted> {
    const converted = Promise.prototype.then.call(source, onFulfilled) as Promise<Converted>;
    // The source may come from another copy of the client, and must then count as awaited in any case.
    if (!(#onAwait in source)) source.catch(() => {});
    return WatchedPromise.of(converted, #onAwait in source ? source.#onAwait : () => {});
  }

  // biome-ignore lint/suspicious/noThenProperty: this is a promise.
  override then<Fulfilled = Value, Rejected = never>(
    onFulfilled?: ((value: Value) => Fulfilled | PromiseLike<Fulfilled>) | null,
    onRejected?: ((reason: unknown) => Rejected | PromiseLike<Rejected>) | null,
  ): Promise<Fulfilled | Rejected> {
    this.#onAwait({ wantsValue: typeof onFulfilled === "function" });
    return super.then(onFulfilled, onRejected);
  }
}
