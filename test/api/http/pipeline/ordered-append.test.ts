/** A producer's second request may arrive before its first. */
import { expect, test } from "bun:test";
import { appendInOrder } from "../../../../src/api/http/pipeline/ordered-append.ts";
import { openExchange } from "../../../../src/api/http/server/exchange.ts";
import { eventually } from "../../../support/eventually.ts";
import { ManualClock } from "../../../support/manual-clock.ts";
import { useServedNodes } from "../../../support/served-node.ts";

const serve = useServedNodes();

function send(url: string, prefix: string, epoch: number, seq: number) {
  const stamp = { [`${prefix}producer-id`]: "p", [`${prefix}producer-epoch`]: String(epoch), [`${prefix}producer-seq`]: String(seq) };
  return fetch(url, { method: "POST", headers: { "content-type": "text/plain", ...stamp }, body: `${epoch}.${seq} ` });
}

test("Durable Streams reports sequence 1 of an unknown producer as a gap, which clients retry", async () => {
  const { status, headers } = await send((await serve()).durableStreams, "", 0, 1);
  expect([status, headers.get("producer-expected-seq"), headers.get("producer-received-seq")]).toEqual([409, "0", "1"]);
});

test.each([
  ["durableStreams", "", 1],
  ["pico", "pico-", 1],
  ["pico", "pico-", 0],
] as const)("%s: with header prefix '%s', sequence 1 of new epoch %d waits for sequence 0", async (listener, prefix, epoch) => {
  const clock = new ManualClock();
  const served = await serve("text/plain", { clock });
  const url = served[listener];
  if (epoch > 0) await send(url, prefix, 0, 0);
  const second = send(url, prefix, epoch, 1);
  await eventually("the early request waits", async () => clock.timerCount > 0);
  await send(url, prefix, epoch, 0);
  await clock.advance(2000);
  expect((await second).status).toBe(200);
  expect(await (await fetch(served.durableStreams)).text()).toEndWith(`${epoch}.0 ${epoch}.1 `);
});

test("a new epoch that never sends sequence 0 gets 400", async () => {
  const { durableStreams } = await serve();
  await send(durableStreams, "", 0, 0);
  expect((await send(durableStreams, "", 1, 1)).status).toBe(400);
});

test("a waiting request is not stored in a new stream of the same name", async () => {
  const clock = new ManualClock();
  const { pico } = await serve("text/plain", { clock });
  const early = send(pico, "pico-", 0, 1);
  await eventually("the early request waits", async () => clock.timerCount > 0);
  await fetch(pico, { method: "DELETE" });
  await fetch(pico, { method: "PUT" });
  await send(pico, "pico-", 0, 0);
  await clock.advance(2000);
  expect([(await early).status, await (await fetch(`${pico}?format=raw`)).text()]).toEqual([400, "0.0 "]);
});

test("a waiting request is not stored once its client has left", async () => {
  const served = await serve();
  const clock = new ManualClock();
  const client = new AbortController();
  const exchange = openExchange(new Request(served.pico, { signal: client.signal }), null);
  const producer = { producerId: "p", producerEpoch: 0n, seq: 1n };
  const request = { name: "/s", close: false, producer, matchTail: null, streamSeq: null, mimeType: null };
  const records = [{ key: null, headers: [], body: Buffer.from("abandoned") }];
  const service = served.node.streams;
  const early = appendInOrder({ clock, service }, exchange, request, (next) => service.append({ ...next, records })).catch(
    ({ code }) => code,
  );
  await eventually("the early request waits", async () => clock.timerCount > 0);
  client.abort();
  await send(served.pico, "pico-", 0, 0);
  await clock.advance(2000);
  expect([await early, await (await fetch(`${served.pico}?format=raw`)).text()]).toEqual(["bad_request", "0.0 "]);
});
