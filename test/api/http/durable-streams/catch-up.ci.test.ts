import { expect, test } from "bun:test";
import { stream } from "@durable-streams/client";
import { MIB } from "../../../../src/lib/units.ts";
import { CATCH_UP_BYTES } from "../../../../src/node/config/limits.ts";
import { useServedNodes } from "../../../support/served-node.ts";

const serve = useServedNodes();

function mebibytes(count: number) {
  return Array.from({ length: count }, (_, index) => new Uint8Array(MIB).fill(65 + index));
}

test("the official client reads a stream above 64 KiB with live: false", async () => {
  const served = await serve();
  await served.append("a".repeat(40_000), "b".repeat(40_000));
  expect((await (await stream({ url: served.durableStreams, live: false })).text()).length).toBe(80_000);
});

test("a response ends with the record that reaches 16 MiB, and the next one continues there", async () => {
  const served = await serve();
  const records = mebibytes(CATCH_UP_BYTES / MIB + 6);
  await served.append(...records);
  await served.close();
  const first = await fetch(served.durableStreams);
  const firstBody = await first.bytes();
  expect([firstBody.length, first.headers.get("stream-up-to-date"), first.headers.get("stream-closed")]).toEqual([
    CATCH_UP_BYTES,
    null,
    null,
  ]);
  const second = await fetch(`${served.durableStreams}?offset=${first.headers.get("stream-next-offset")}`);
  expect([second.headers.get("stream-up-to-date"), second.headers.get("stream-closed")]).toEqual(["true", "true"]);
  expect(Buffer.concat([firstBody, await second.bytes()]).equals(Buffer.concat(records))).toBeTrue();
  expect((await fetch(served.durableStreams, { headers: { "if-none-match": first.headers.get("etag") ?? "" } })).status).toBe(304);
});

test("JSON values from many pages form one array, also if whole pages are blank", async () => {
  const served = await serve("application/json");
  const values = Array.from({ length: 200_000 }, (_, index) => index);
  await served.append(" ".repeat(5 * MIB), " ".repeat(5 * MIB));
  await fetch(served.durableStreams, { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(values) });
  const read = await (await stream({ url: served.durableStreams, live: false })).json();
  expect(read.join() === values.join()).toBeTrue();
});

test("a response of many pages has a length if the client closes the connection after it", async () => {
  const served = await serve();
  await served.append(...mebibytes(6));
  const response = await fetch(served.durableStreams, { headers: { connection: "close" } });
  expect([response.headers.get("content-length"), (await response.bytes()).length]).toEqual([String(6 * MIB), 6 * MIB]);
});

test("an explicit chunk size still limits a response", async () => {
  const served = await serve("text/plain", { settings: { pageBytes: 4 } });
  await served.append("ab", "cd", "ef");
  expect(await (await fetch(served.durableStreams)).text()).toBe("abcd");
});
