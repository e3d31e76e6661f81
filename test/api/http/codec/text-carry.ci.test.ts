/** Characters and line breaks that span appends, on a Durable Streams text stream. */
import { expect, test } from "bun:test";
import { stream } from "@durable-streams/client";
import { DurableStreamsClient } from "../../../../src/client/index.ts";
import { MIB } from "../../../../src/lib/units.ts";
import { EventReader } from "../../../support/event-stream.ts";
import { eventually } from "../../../support/eventually.ts";
import { useServedNodes } from "../../../support/served-node.ts";

const serve = useServedNodes();
const TEXT = "café €\r\n😀\r\r\n日本\n\r x";
const BYTES = Buffer.from(TEXT);

/** An event stream cannot carry CR, so each kind of line break arrives as one LF. */
function asEventText(text: string) {
  return text.replaceAll(/\r\n?/g, "\n");
}

function cut(size: number) {
  return Array.from({ length: Math.ceil(BYTES.length / size) }, (_, index) => BYTES.subarray(index * size, (index + 1) * size));
}

test.each([1, 2, 3, 5])("a live reader gets whole characters from appends of %d bytes", async (size) => {
  const served = await serve();
  const reader = await EventReader.open(`${served.durableStreams}?offset=-1&live=sse`);
  await reader.nextPage();
  let text = "";
  for (const chunk of cut(size)) {
    await served.append(chunk);
    text += (await reader.nextPage())?.data;
  }
  expect(text).toBe(asEventText(TEXT));
});

test.each([1, 2, 3])("a reader that catches up in pages of %d bytes gets whole characters", async (pageBytes) => {
  const served = await serve("text/plain", { settings: { pageBytes } });
  await served.append(...cut(1));
  await served.close();
  const reader = await EventReader.open(`${served.durableStreams}?offset=-1&live=sse`);
  let text = "";
  for (let page = await reader.nextPage(); page !== null; page = await reader.nextPage()) text += page.data;
  expect(text).toBe(asEventText(TEXT));
});

test.each(["offset", "Last-Event-ID"])("a reader that reconnects by %s after every byte gets whole characters", async (way) => {
  const served = await serve();
  const offsets = ["00000000000000000000"];
  let text = "";
  for (const chunk of cut(1)) {
    await served.append(chunk);
    const offset = offsets.at(-1) ?? "";
    const reader = await (way === "offset"
      ? EventReader.open(`${served.durableStreams}?offset=${offset}&live=sse`)
      : EventReader.open(`${served.durableStreams}?offset=-1&live=sse`, { "last-event-id": offset }));
    const page = await reader.nextPage();
    await reader.close();
    text += page?.data;
    offsets.push(page?.control.streamNextOffset);
  }
  expect(text).toBe(asEventText(TEXT));
  expect([...new Set(offsets)].toSorted()).toEqual(offsets);
});

test.each(["", "&live=long-poll"])("a plain read%s continues at the exact byte after an event", async (mode) => {
  for (let end = 1; end < BYTES.length; end++) {
    const served = await serve();
    await served.append(BYTES.subarray(0, end));
    const reader = await EventReader.open(`${served.durableStreams}?offset=-1&live=sse`);
    const page = await reader.nextPage();
    await served.append(BYTES.subarray(end));
    const rest = await (await fetch(`${served.durableStreams}?offset=${page?.control.streamNextOffset}${mode}`)).text();
    expect(page?.data + asEventText(rest)).toBe(asEventText(TEXT));
  }
});

test("a stream that is closed inside a character ends as a plain read does, also after a reconnect", async () => {
  const served = await serve();
  await served.append("caf\xC3");
  const url = `${served.durableStreams}?offset=-1&live=sse`;
  const live = await EventReader.open(url);
  const first = await live.nextPage();
  await served.close();
  const again = await EventReader.open(url, { "last-event-id": first?.control.streamNextOffset });
  const plain = await (await fetch(served.durableStreams)).text();
  for (const reader of [live, again]) expect(`${first?.data}${(await reader.nextPage())?.data}`).toBe(plain);
});

test("a record too large to share keeps its last character for the next event", async () => {
  const served = await serve();
  await served.append(`${"x".repeat(5 * MIB)}\xC3`, "\xA9");
  const reader = await EventReader.open(`${served.durableStreams}?offset=-1&live=sse`);
  expect((await reader.nextPage())?.data.length).toBe(5 * MIB);
  expect((await reader.nextPage())?.data).toBe("é");
});

test("the official client, which catches up before it opens an event stream, can join inside a character", async () => {
  const served = await serve();
  await served.append("caf\xC3");
  const response = await stream({ url: served.durableStreams, live: "sse" });
  let text = "";
  const reading = (async () => {
    for await (const chunk of response.textStream()) text += chunk;
  })();
  await eventually("the catch-up read arrives", async () => text === "caf");
  await served.append("\xA9 au lait");
  await served.close();
  await reading;
  expect(text).toBe("café au lait");
});

test("picomq/client gets every byte over SSE", async () => {
  const served = await serve();
  const chunks = ["caf\xC3", "\xA9 \xE2", "\x82", "\xAC"];
  const received = [];
  const client = new DurableStreamsClient({ url: new URL(served.durableStreams).origin });
  for await (const page of client.stream("/s").follow({ live: "sse" })) {
    received.push(page.bytes);
    if (received.length > 1) continue;
    await served.append(...chunks);
    await served.close();
  }
  expect(Buffer.concat(received).toString()).toBe("café €");
});

test("an offset with bytes that cannot be a carry is rejected", async () => {
  const served = await serve();
  await served.append("a");
  expect((await fetch(`${served.durableStreams}?offset=00000000000000000000_3c62`)).status).toBe(400);
});
