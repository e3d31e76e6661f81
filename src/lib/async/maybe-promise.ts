/** The result of a call that does not wait when it has the answer at hand. */
export type MaybePromise<T> = T | Promise<T>;
