/** A reader that starts over at each `onAttempt` ends with the right text, whichever part of the job has run again. */
import { expect, test } from "bun:test";
import { AsyncLocalStorage } from "node:async_hooks";
import { PicoClient, unchecked } from "../../../src/client/index.ts";
import { ProgressFollower } from "../../../src/client/queue/progress-follower.ts";
import { fastForward } from "../../../src/testing/index.ts";
import { QUIETLY, useSharedNode } from "./typed/shared-node.ts";

const DAY_MS = 86_400_000;
const { newQueue, url } = useSharedNode();

async function textOf(job): Promise<string> {
  let text = "";
  const onAttempt = (): void => {
    text = "";
  };
  const onProgress = (words: string): void => {
    text += words;
  };
  await job.result({ onAttempt, onProgress });
  return text;
}

test.each([
  ["at once", 0],
  ["in a later delivery", DAY_MS],
])("the text of several steps is right if the second is retried %s, and the job then sleeps", async (_when, backoffMs) => {
  const queue = await newQueue({ body: unchecked(), progress: unchecked() }, { attemptsMax: 3, backoffMs, backoffMaxMs: DAY_MS });
  const job = queue.job(await queue.send(null));
  const drafts = ["Rome", "Lyon", "Paris"];
  const handler = async (answer): Promise<void> => {
    await answer.report("Q: ");
    await answer.step("question", () => answer.report("The capital?"));
    await answer.report(" A: ");
    await answer.step("answer", async () => {
      await answer.report("It is ");
      await answer.report(drafts.shift());
      if (drafts.length > 0) throw new Error("the model is overloaded");
    });
    await answer.sleep("review", DAY_MS);
    await answer.report(".");
  };
  const [live] = await Promise.all([textOf(job), queue.work(handler, QUIETLY), fastForward(job)]);
  expect([live, await textOf(job)]).toEqual(Array(2).fill("Q: The capital? A: It is Paris."));
});

test.each([
  ["a fallback follows", 1, "Q: Hello"],
  ["its retry reports nothing", 2, "Q: "],
])("the text of a step's failed attempt is dropped if %s", async (_when, attemptsMax, expected) => {
  const queue = await newQueue({ body: unchecked(), progress: unchecked() }, { attemptsMax, backoffMs: 0 });
  const job = queue.job(await queue.send(null));
  const handler = async (answer): Promise<void> => {
    const primary = () => answer.attempt > 1 || answer.report("Hel").then(() => Promise.reject(new Error("the model is overloaded")));
    await answer.report("Q: ");
    await answer.step("primary", primary).catch(() => answer.step("fallback", () => answer.report("Hello")));
  };
  const [live] = await Promise.all([textOf(job), queue.work(handler, QUIETLY)]);
  expect([live, await textOf(job)]).toEqual([expected, expected]);
});

test.each([
  ["value", "step", () => "Paris"],
  ["failure", "failed", () => Promise.reject(new Error("the model is overloaded"))],
])("a step's %s is stored only after its reports, which no later delivery would make again", async (_outcome, type, end) => {
  const queue = await newQueue({ body: unchecked(), progress: unchecked() });
  await queue.send(null);
  const requests: string[] = [];
  const fetchWithSlowReports = async (target, init): Promise<Response> => {
    const body = await new Response(init.body).text();
    const isReport = body.includes('"progress":') || body.includes('"failedStep":{');
    if (isReport) await Bun.sleep(50);
    if (isReport || body.includes(`"type":"${type}"`)) requests.push(isReport ? "report" : type);
    return fetch(target, init);
  };
  const handler = (answer): Promise<unknown> =>
    answer.step("answer", () => {
      void answer.report("Paris");
      return end();
    });
  await new PicoClient({ url: url(), seams: { fetch: fetchWithSlowReports } }).queue(queue.name).work(handler, QUIETLY);
  expect([requests.at(0), requests.at(-1)]).toEqual(["report", type]);
});

/** Takes events such as "start", "x" for a report outside steps, and "x@a2" for one in attempt 2 of step a. "|" is an `onAttempt`. */
async function callsFor(events: string): Promise<string> {
  const calls: unknown[] = [];
  const onAttempt = () => calls.push("|");
  const follower = new ProgressFollower({ onAttempt, onProgress: (value) => calls.push(value), skipRepeats: false, parse: JSON.parse });
  for (const event of events.split(" ")) {
    const [value, run] = event.split("@");
    const ofStep = run === undefined ? {} : { step: run[0], attempt: Number(run[1]) };
    await follower.follow(JSON.stringify([event === "start" ? { type: "started", attempt: 1 } : { type: "progress", value, ...ofStep }]));
  }
  await follower.releaseAll();
  return calls.join("");
}

test.each([
  ["a stored step's reports come again at once", "start x@a1 start", "|x|x"],
  ["a step that has crashed starts over, although its attempt is the same", "start x@a1 y@b1 start z@b1", "|xy|xy|xz"],
  ["an inner step's reports keep their place in the outer one", "start x@a1 y@b1 z@a1 X@a2 Z@a2", "|xyz|XyZ"],
  ["a delivery that ends early loses no report", "start o p x@a1 start o start o p", "|opx|o|opx"],
  ["a delivery with fewer reports holds none back", "start o x@a1 start y@b1", "|ox|xy"],
  ["nor does the end of the job", "start o x@a1 start", "|ox|x"],
  ["a step's retry leaves a concurrent step's reports", "start x@a1 y@b1 X@a2 z@b1", "|xy|Xyz"],
])("%s", async (_name, events, expected) => {
  expect(await callsFor(events)).toBe(expected);
});

test.each([
  ["outside the handler", false],
  ["by an earlier step", true],
])("reports from a connection that was opened %s belong to the running step", async (_where, isOpenedByStep) => {
  const queue = await newQueue({ body: unchecked(), progress: unchecked() }, { attemptsMax: 2, backoffMs: 0 });
  const job = queue.job(await queue.send(null));
  // A socket calls its listeners in the async context in which it was opened.
  let runAsListener = AsyncLocalStorage.snapshot();
  const drafts = ["Lyon", "Paris"];
  const handler = async (answer): Promise<void> => {
    await answer.step("connect", () => {
      if (isOpenedByStep) runAsListener = AsyncLocalStorage.snapshot();
    });
    await answer.step("answer", async () => {
      for (const words of ["It is ", drafts.shift()]) await runAsListener(() => answer.report(words));
      if (drafts.length > 0) throw new Error("the model is overloaded");
    });
    await answer.sleep("review", DAY_MS);
    await answer.report(".");
  };
  const [live] = await Promise.all([textOf(job), queue.work(handler, QUIETLY), fastForward(job)]);
  expect([live, await textOf(job)]).toEqual(Array(2).fill("It is Paris."));
});

test("the handler's own report beside a running step stays when that step fails", async () => {
  const queue = await newQueue({ body: unchecked(), progress: unchecked() }, { attemptsMax: 1 });
  const job = queue.job(await queue.send(null));
  const handler = async (answer): Promise<void> => {
    const started = Promise.withResolvers();
    const ended = Promise.withResolvers();
    const answering = answer.step("answer", () => {
      started.resolve();
      return ended.promise;
    });
    await started.promise;
    await answer.report("Waiting");
    ended.reject(new Error("the model is overloaded"));
    await answering.catch(() => {});
  };
  await queue.work(handler, QUIETLY);
  expect(await textOf(job)).toBe("Waiting");
});
