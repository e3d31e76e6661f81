/** `EventSource` reconnects with its first URL and the id of the last event. */
import { describe, expect, test } from "bun:test";
import { EventReader } from "../../../support/event-stream.ts";
import { useServedNodes } from "../../../support/served-node.ts";

const serve = useServedNodes();

function lastId(reader: EventReader) {
  return [...reader.raw.matchAll(/^id: (.*)$/gm)].at(-1)?.[1] ?? "";
}

describe.each([
  ["pico", "seq=0", "seq=now"],
  ["durableStreams", "offset=-1", "offset=now"],
] as const)("reconnecting to the %s listener", (listener, fromStart, fromTail) => {
  test.each([fromStart, fromTail])("Last-Event-ID overrides %s", async (position) => {
    const served = await serve();
    const url = `${served[listener]}?${position}&live=sse`;
    await served.append("before");
    const first = await EventReader.open(url);
    await first.nextPage();
    await first.close();
    await served.append("missed");
    const second = await EventReader.open(url, { "last-event-id": lastId(first) });
    const page = await second.nextPage();
    expect(page?.data).toContain("missed");
    expect(page?.data).not.toContain("before");
  });

  test("a reconnect at the end of a closed stream gets 204, and a first connection gets the close event", async () => {
    const served = await serve();
    await served.append("all");
    await served.close();
    const url = `${served[listener]}?${fromTail}&live=sse`;
    const first = await EventReader.open(url);
    expect(JSON.stringify((await first.nextPage())?.control)).toMatch(/closed":true/i);
    const again = await fetch(url, { headers: { "last-event-id": lastId(first) } });
    expect(again.status).toBe(204);
    expect(again.headers.get(listener === "pico" ? "pico-closed" : "stream-closed")).toBe("true");
  });

  test("a reconnect before the end of a closed stream gets the rest", async () => {
    const served = await serve();
    await served.append("one", "two");
    await served.close();
    const reader = await EventReader.open(`${served[listener]}?${fromStart}&live=sse`, { "last-event-id": "1" });
    expect((await reader.nextPage())?.data).toContain("two");
  });

  test("a malformed Last-Event-ID is rejected by name", async () => {
    const response = await fetch(`${(await serve())[listener]}?${fromStart}&live=sse`, { headers: { "last-event-id": "soon" } });
    expect(response.status).toBe(400);
    expect(await response.text()).toContain("Last-Event-Id");
  });
});

test("seq still overrides Last-Event-ID on a plain read", async () => {
  const served = await serve();
  await served.append("one", "two");
  expect(await (await fetch(`${served.pico}?seq=0&format=raw`, { headers: { "last-event-id": "1" } })).text()).toBe("onetwo");
});
