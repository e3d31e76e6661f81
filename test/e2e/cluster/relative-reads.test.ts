/** Reads by `since` and `last` through a real node that does not own the stream. */
import { afterEach, expect, test } from "bun:test";
import { EventReader } from "../../support/event-stream.ts";
import { type SplitCluster, startSplitCluster } from "../../support/split-cluster.ts";

/** Starting two nodes is slow on a busy machine. */
const LIMIT_MS = 120_000;

let cluster: SplitCluster | null = null;
afterEach(async () => {
  await cluster?.stop();
  cluster = null;
}, LIMIT_MS);

test.each(["redirect", "proxy"] as const)(
  "since and last reach the owner with --routing %s",
  async (routing) => {
    cluster = await startSplitCluster(routing, ["--log-level", "error"]);
    const { owner, other } = cluster;
    await fetch(`${owner.picoUrl}/s`, { method: "PUT", headers: { "content-type": "text/plain" } });
    const append = async (body: string) => {
      const response = await fetch(`${owner.picoUrl}/s`, { method: "POST", body });
      return Number(response.headers.get("pico-timestamp"));
    };
    const firstMs = await append("a");
    let earlyCount = 1;
    // Stop at the first record with a later timestamp.
    while ((await append("a")) === firstMs) earlyCount += 1;
    await append("b");
    // The plus sign is not escaped, so it arrives as a space.
    const since = new Date(firstMs + 1).toISOString().replace("Z", "+00:00");
    const text = async (url: string) => (await fetch(url)).text();
    for (const url of [`${other.picoUrl}/s?format=raw&`, `${other.durableStreamsUrl}/s?`]) {
      expect(await text(`${url}since=${since}`)).toBe("ab");
      expect(await text(`${url}since=${firstMs}`)).toBe(`${"a".repeat(earlyCount)}ab`);
      expect(await text(`${url}last=1&live=long-poll`)).toBe("b");
    }
    const events = await EventReader.open(`${other.durableStreamsUrl}/s?live=sse&last=2`);
    expect((await events.nextPage())?.data).toBe("ab");
    await events.close();
    const committed = await fetch(`${other.picoUrl}/s?since=${since}`, { headers: { "pico-read": "committed" } });
    expect([committed.status, committed.headers.get("pico-read")]).toEqual([200, "committed"]);
  },
  LIMIT_MS,
);
