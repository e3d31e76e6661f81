/** Rejects a second loop over a consumer or a batch. Each of its steps would count the work of the first loop as done. */
import { StreamError } from "../core/errors/stream-error.ts";

export function secondLoopError(subject: "consumer" | "batch"): StreamError {
  const problem = `another loop is already running over this ${subject}, so records would count as done too early`;
  return new StreamError("bad_request", `${problem}; to work in parallel, call consume once for each loop`);
}

/** A generator is its own iterator, and cannot tell its loops apart. So this gives each loop an iterator that leads to the generator. */
export function allowOneLoop<Item>(generator: AsyncGenerator<Item, void, undefined>): AsyncGenerator<Item, void, undefined> {
  let isLooping = false;
  generator[Symbol.asyncIterator] = async function* () {
    if (isLooping) throw secondLoopError("consumer");
    isLooping = true;
    try {
      yield* { [Symbol.asyncIterator]: () => generator };
    } finally {
      isLooping = false;
    }
  };
  return generator;
}
