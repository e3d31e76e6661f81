import { expect, test } from "bun:test";
import { LonePromise } from "../../../../src/client/queue/steps/messages/lone-promise.ts";

async function usesSeenIn(use) {
  const seen = new Set();
  const promise = new LonePromise(Promise.resolve("hi"), { onAwait: () => seen.add("await"), onCombine: () => seen.add("combine") });
  await use(promise);
  return [...seen];
}

test.each([
  ["await", async (promise) => expect(await promise).toBe("hi")],
  ["a return from an async function", async (promise) => promise],
  ["then", (promise) => promise.then((value) => expect(value).toBe("hi"))],
  ["catch and finally", async (promise) => expect(await promise.catch(() => {}).finally(() => {})).toBe("hi")],
  [
    "an await that is compiled for an old runtime",
    (promise) => new Promise((done) => Promise.resolve(promise).then((value) => done(value))),
  ],
  ["a bound function", (promise) => Promise.resolve(promise).then(String.bind(null))],
])("%s awaits the promise alone", async (_, use) => {
  expect(await usesSeenIn(use)).toEqual(["await"]);
});

test.each(["race", "any", "all", "allSettled"])("Promise.%s is seen, also behind then, catch and finally", async (combinator) => {
  const ignore = () => {};
  for (const derive of [(promise) => promise, (promise) => promise.then(String).catch(ignore).finally(ignore)]) {
    expect(await usesSeenIn((promise) => Promise[combinator]([derive(promise)]))).toContain("combine");
  }
});

test("a catch alone does not await the promise", async () => {
  expect(await usesSeenIn((promise) => void promise.catch(() => {}))).toEqual([]);
});
