import { describe, expect, test } from "bun:test";
import { SSE_HEARTBEAT_MS } from "../../../../src/domain/limits.ts";
import { SESSION_IDLE_MS } from "../../../../src/services/streams/sessions/session-table.ts";
import { codeOf } from "../../../support/code-of.ts";
import { eventually } from "../../../support/eventually.ts";
import { ManualClock, settled } from "../../../support/manual-clock.ts";
import { listenTo } from "../../../support/test-listener.ts";
import { TestNode } from "../../../support/test-node.ts";

/** Starts a node with two uploaded streams, so that their sessions can be dropped when idle. */
async function startNode() {
  const clock = new ManualClock();
  const node = await settled(new TestNode({ clock }).start(1));
  await settled(node.create("/a"));
  await settled(node.create("/unused"));
  await settled(node.append("/a", "first"));
  await settled(node.append("/unused", "first"));
  await settled(node.engine.uploadNow());
  return { node, clock };
}

describe("live reads on an idle stream", () => {
  test("keep its session open for three idle timeouts and get the next append, while an unused session is dropped", async () => {
    const { node, clock } = await startNode();
    const { streamId } = await settled(node.streams.head("/a"));
    const waits = [1, 2].map(() => node.streams.wait(streamId, 1, SESSION_IDLE_MS * 10, null));
    for (let limits = 0; limits < 3; limits++) await clock.advance(SESSION_IDLE_MS * 1.1);
    expect(node.streams.sessionCount).toBe(1);
    await settled(node.append("/a", "at last"));
    expect(await settled(Promise.all(waits))).toEqual(["data", "data"]);
  });

  test("end immediately if the node is abandoned while their session is opening, as do plain reads", async () => {
    const { node, clock } = await startNode();
    const { streamId } = await settled(node.streams.head("/a"));
    await clock.advance(SESSION_IDLE_MS * 1.5);
    expect(node.streams.sessionCount).toBe(0);
    const from = { name: "/a", from: "start", recordsMax: 0, bytesMax: 1000 } as const;
    const reading = codeOf(async () => node.streams.read(from));
    const waiting = node.streams.wait(streamId, 1, SESSION_IDLE_MS * 10, null);
    node.streams.abandon();
    expect(await settled(reading)).toBe("unavailable");
    expect(await settled(waiting)).toBe("moved");
  });

  test("get an append after three idle timeouts, over long poll and SSE in both protocols", async () => {
    const { node, clock } = await startNode();
    const listeners = listenTo(node.streams, { clock, settings: { longPollSeconds: 3600, sseSeconds: 3600 } });
    const urls = [`${listeners.pico}/a?seq=now`, `${listeners.durableStreams}/a?offset=now`];
    const polls = urls.map((url) => fetch(`${url}&live=long-poll`));
    const events = await Promise.all(urls.map((url) => fetch(`${url}&live=sse`)));
    const texts = ["", ""];
    const readers = events.map(async (response, at) => {
      for await (const chunk of response.body ?? []) texts[at] += Buffer.from(chunk).toString();
    });
    await eventually(() => node.streams.waiterCount === 4);
    for (let waitedMs = 0; waitedMs < SESSION_IDLE_MS * 3.3; waitedMs += SSE_HEARTBEAT_MS) {
      await clock.advance(SSE_HEARTBEAT_MS);
      await eventually(() => node.streams.waiterCount === 4);
    }
    expect(node.streams.sessionCount).toBe(1);
    await node.append("/a", "at last");
    for (const poll of polls) expect(await (await poll).text()).toContain("at last");
    await eventually(() => texts.every((text) => text.includes("at last")));
    await listeners.stop();
    await Promise.all(readers);
  });
});
