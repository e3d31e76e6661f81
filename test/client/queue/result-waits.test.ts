/** Calls of `result` that begin together share requests, and a lone one does not. */
import { expect, test } from "bun:test";
import { JobError, PicoClient } from "../../../src/client/index.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { refOf } from "./scripted-queue.ts";

const OPEN = '{"status":"open"}';
const ALONE = '{"status":"alone"}';
const ended = (valueJson) => `{"status":"ended","end":{"type":"result","value":${valueJson}}}`;
const batchResponse = (items) => new Response(`{"responses":[${items.join(",")}]}`);
const seqOf = (text) => Number(/q-0-(\d+)-5/.exec(text)[1]);
const failure = (status, error) => Response.json({ error, message: `injected ${status}` }, { status });
const singleResult = () => Response.json({ events: [], next: 1, end: { type: "result", value: "single" } });
const hang = (signal) => new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));

/** A client whose server is scripted. `onBatch` gets the numbers of a batch's jobs, and its signal. */
function scripted(onBatch, onSingle = singleResult) {
  const clock = new ManualClock();
  const requests = [];
  const fetch = async (url, { body, signal }) => {
    if (!url.endsWith("/results")) {
      requests.push(`single ${seqOf(url)}`);
      return onSingle(signal);
    }
    const seqs = JSON.parse(new TextDecoder().decode(body)).requests.map(({ ref }) => seqOf(ref));
    requests.push(`batch ${seqs.join(" ")}`);
    return onBatch(seqs, signal);
  };
  const client = new PicoClient({ url: "http://127.0.0.1:1", seams: { fetch, clock } });
  const result = (seq, options) => client.queue("q").job(refOf(seq)).result(options);
  return { clock, requests, result };
}

test("a lone call, and a call with callbacks, make only the single request, without a timer", async () => {
  const { requests, result } = scripted(() => batchResponse([]));
  expect(await result(0)).toBe("single");
  await Promise.all([result(1, { onProgress() {} }), result(2, { onAttempt() {} })]);
  expect(requests).toEqual(["single 0", "single 1", "single 2"]);
});

test("calls through different handles share a request, and each gets its own end as it was written", async () => {
  const dead = '{"status":"ended","end":{"type":"dead","error":"declined"}}';
  const { requests, result } = scripted(() => batchResponse([ended("9007199254740993"), dead, ALONE]));
  const [exact, failed, alone] = await Promise.allSettled([result(0, { parse: BigInt }), result(1), result(2)]);
  expect([exact.value, alone.value]).toEqual([9007199254740993n, "single"]);
  expect(failed.reason).toBeInstanceOf(JobError);
  expect(failed.reason.reason).toBe("dead");
  expect(requests).toEqual(["batch 0 1 2", "single 2"]);
});

test("a slow job is in four batches at most", async () => {
  const { requests, result } = scripted((seqs) => batchResponse(seqs.map((_, at) => (at === 0 ? ended(1) : OPEN))));
  await Promise.all([0, 1, 2, 3, 4, 5].map((seq) => result(seq)));
  expect(requests).toEqual(["batch 0 1 2 3 4 5", "batch 1 2 3 4 5", "batch 2 3 4 5", "batch 3 4 5", "single 4", "single 5"]);
});

test("a proxy that refuses batches gets one a minute, and the calls go on at once", async () => {
  const { clock, requests, result } = scripted(() => failure(404, "not_found"));
  await Promise.all([result(0), result(1)]);
  await Promise.all([result(2), result(3)]);
  await clock.advance(60_000);
  await Promise.all([result(4), result(5)]);
  expect(requests.filter((request) => request.startsWith("batch"))).toEqual(["batch 0 1", "batch 4 5"]);
});

test.each([
  ["a 503", () => failure(503, "unavailable")],
  ["a reset", () => Promise.reject(new TypeError("the connection was reset"))],
  ["a gateway's page", () => new Response("<html>Back soon</html>")],
  ["a short list", () => batchResponse([])],
])("after %s, each call reports the error of its single request", async (_, onBatch) => {
  const { result } = scripted(onBatch, () => failure(403, "permission_denied"));
  const outcomes = await Promise.allSettled([result(0), result(1)]);
  expect(outcomes.map(({ reason }) => reason.status)).toEqual([403, 403]);
});

test("new calls do not wait for the batches in flight, and the calls of a batch that hangs go on alone", async () => {
  const { clock, result } = scripted((seqs, signal) => (seqs[0] < 8 ? hang(signal) : batchResponse(seqs.map(ended))));
  const stuck = [];
  for (const seq of [0, 2, 4, 6]) {
    stuck.push(result(seq), result(seq + 1));
    await clock.advance(1);
  }
  const later = Promise.all([result(8), result(9)]);
  await clock.advance(1);
  expect((await later)[0]).toBe(8);
  await clock.advance(11_000);
  expect(await Promise.all(stuck)).toEqual(Array(8).fill("single"));
});

test("an abort ends only its own call, as it would alone, and the last one ends the request", async () => {
  let batchSignal: AbortSignal;
  const { clock, requests, result } = scripted((_, signal) => {
    batchSignal = signal;
    return hang(signal);
  }, hang);
  const [lone, first, second] = [new AbortController(), new AbortController(), new AbortController()];
  const errorOf = (seq, { signal }) => result(seq, { signal }).catch((error) => error);
  const loneError = errorOf(9, lone);
  await clock.advance(1);
  const errors = [errorOf(0, first), errorOf(1, second)];
  await clock.advance(1);
  const reason = new Error("the user has left");
  lone.abort(reason);
  first.abort(reason);
  expect(String(await errors[0])).toBe(String(await loneError));
  expect(batchSignal.aborted).toBe(false);
  second.abort(reason);
  await errors[1];
  expect(batchSignal.aborted).toBe(true);
  expect(requests).toEqual(["single 9", "batch 0 1"]);
});
