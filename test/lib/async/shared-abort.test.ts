import { expect, test } from "bun:test";
import { sharedAbortController } from "../../../src/lib/async/shared-abort.ts";

function callsOf(controller: AbortController): unknown[] {
  const { signal } = controller;
  const calls: unknown[] = [];
  const noting = (name: string) => () => void calls.push(name);
  const [twice, removed, removedMeanwhile] = [noting("twice"), noting("removed"), noting("removed meanwhile")];
  const changeOthers = () => {
    signal.removeEventListener("abort", removedMeanwhile);
    signal.addEventListener("abort", noting("added meanwhile"));
  };
  for (const listener of [twice, removed, changeOthers, removedMeanwhile, noting("last"), twice])
    signal.addEventListener("abort", listener);
  signal.removeEventListener("abort", removed);
  const dependent = AbortSignal.any([signal]);
  for (const reason of ["first", "second"]) controller.abort(reason);
  return [...calls, dependent.reason];
}

test("calls the same listeners as an ordinary signal, in the same order", () => {
  for (const controller of [new AbortController(), sharedAbortController()])
    expect(callsOf(controller)).toEqual(["twice", "last", "first"]);
});
