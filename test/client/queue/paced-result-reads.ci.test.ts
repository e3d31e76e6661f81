/** However many calls of `result` wait, their requests are bounded, and each call ends soon after its job. */
import { expect, test } from "bun:test";
import { pause } from "../../../src/client/core/environment.ts";
import { PicoClient } from "../../../src/client/index.ts";
import { advanceUntil, ManualClock } from "../../support/manual-clock.ts";
import { refOf } from "./scripted-queue.ts";

/** Polls, initial batches, paced batches, and single reads. */
const IN_FLIGHT_MAX = 100 + 64 + 10 + 10;
const seqOf = (text) => Number(/q-0-(\d+)-5/.exec(text)[1]);
const failure = (status, error) => Response.json({ error, message: `injected ${status}` }, { status });

/** A client of a simulated server. A job's result is its number, and even and odd jobs are in different queues. */
function simulated(mode, retry = {}) {
  const clock = new ManualClock();
  const server = { mode, hasEnded: (_seq) => false, inFlight: 0, inFlightMax: 0, askedInBatches: 0, reads: 0 };
  const respond = async (url: URL, { body, signal }) => {
    const isBatch = url.pathname.endsWith("/results");
    const seqs = isBatch ? JSON.parse(new TextDecoder().decode(body)).requests.map(({ ref }) => seqOf(ref)) : [seqOf(url.pathname)];
    const waitMs = isBatch ? 1000 : Number(url.searchParams.get("waitMs"));
    if (isBatch) server.askedInBatches += seqs.length;
    if (waitMs === 0) server.reads += 1;
    if (server.mode === "frozen") await pause(clock, 3_600_000, signal);
    if (server.mode === "unavailable") return failure(503, "unavailable");
    if (isBatch && server.mode === "older") return failure(404, "not_found");
    if (isBatch && server.mode === "alone") return Response.json({ responses: seqs.map(() => ({ status: "alone" })) });
    if (waitMs > 0 && !seqs.some(server.hasEnded)) await pause(clock, waitMs, signal);
    const endOf = (seq) => ({ type: "result", value: url.pathname.includes(`/q${seq % 2}/`) ? seq : "from the wrong queue" });
    const responses = seqs.map((seq) => (server.hasEnded(seq) ? { status: "ended", end: endOf(seq) } : { status: "open" }));
    return Response.json(isBatch ? { responses } : { events: [], next: 0, end: responses[0].end });
  };
  const fetch = (url, init) => {
    server.inFlight += 1;
    server.inFlightMax = Math.max(server.inFlightMax, server.inFlight);
    return respond(new URL(url), init).finally(() => {
      server.inFlight -= 1;
    });
  };
  const client = new PicoClient({ url: "http://127.0.0.1:1", retry: { onPause() {}, ...retry }, seams: { fetch, clock } });
  const outcomes = new Map();
  let nextSeq = 0;
  const start = (count, options = {}) => {
    for (let started = 0; started < count; started++) {
      const seq = nextSeq++;
      const record = (outcome) => outcomes.set(seq, outcome);
      const job = client.queue(`q${seq % 2}`).job(refOf(seq));
      job.result(options).then(record, record);
    }
  };
  return { clock, server, outcomes, start };
}

test.each(["healthy", "alone", "older", "unavailable", "frozen"])("requests are bounded and no call starves (%s)", async (mode) => {
  const { clock, server, outcomes, start } = simulated(mode);
  start(300);
  await clock.advance(1000);
  start(1200);
  await clock.advance(mode === "frozen" ? 12_000 : 4500);
  Object.assign(server, { askedInBatches: 0, reads: 0 });
  await clock.advance(2000);
  expect(server.inFlightMax).toBeLessThanOrEqual(IN_FLIGHT_MAX);
  expect(server.askedInBatches).toBeLessThanOrEqual(2000);
  expect(server.reads).toBeLessThanOrEqual(mode === "alone" || mode === "older" ? 400 : 0);

  if (mode === "unavailable" || mode === "frozen") server.mode = "healthy";
  server.hasEnded = (seq) => seq >= 300;
  await advanceUntil(clock, () => outcomes.size === 1200, { limitMs: mode === "frozen" ? 15_000 : 5000 });
  expect([...outcomes].filter(([seq, value]) => seq !== value)).toEqual([]);
  expect(server.inFlightMax).toBeLessThanOrEqual(IN_FLIGHT_MAX);
});

test("calls that begin one by one are bounded too, and a ready result does not wait behind them", async () => {
  const { clock, server, outcomes, start } = simulated("healthy");
  for (let count = 0; count < 400; count++) {
    start(1);
    await clock.advance(2);
  }
  start(2000);
  await clock.advance(5050);
  expect(server.inFlightMax).toBeLessThanOrEqual(IN_FLIGHT_MAX);
  server.hasEnded = (seq) => seq === 2400;
  start(1);
  await advanceUntil(clock, () => outcomes.has(2400), { stepMs: 1, limitMs: 5 });
});

test.each(["healthy", "alone"])("an abort ends the calls and their requests, and frees their polls (%s)", async (mode) => {
  const { clock, server, outcomes, start } = simulated(mode);
  const controller = new AbortController();
  start(1500, { signal: controller.signal });
  await clock.advance(4500);
  controller.abort();
  await clock.advance(0);
  expect([...outcomes.values()].filter((error) => error === controller.signal.reason)).toHaveLength(1500);
  expect(server.inFlight).toBe(0);
  server.askedInBatches = 0;
  start(1);
  await clock.advance(3000);
  expect(server).toMatchObject({ inFlight: 1, askedInBatches: 0 });
});

test("the client's retry limit also ends the calls that have no poll of their own", async () => {
  const { clock, outcomes, start } = simulated("unavailable", { totalMs: 2000 });
  start(800);
  await advanceUntil(clock, () => outcomes.size === 800, { limitMs: 5000 });
  expect([...outcomes.values()].filter((error) => error.status !== 503 || error.isOutcomeUnknown)).toEqual([]);
});
