/** Where a group member's long polls go in a cluster that redirects. */
import { expect, test } from "bun:test";
import { StreamIdentity } from "../../../src/client/core/stream/stream-identity.ts";
import { Transport } from "../../../src/client/http/transport.ts";
import type { Fetch } from "../../../src/client/index.ts";
import { picoError } from "../../../src/client/pico/errors.ts";
import { PicoLiveSource } from "../../../src/client/pico/live-source.ts";
import { ManualClock } from "../../support/manual-clock.ts";

test("long polls go straight to the owner, until it moves, fails, or was found 3 s ago", async () => {
  const clock = new ManualClock();
  const hosts: string[] = [];
  let owner = "b";
  let stopped = "";
  const fetch: Fetch = async (url) => {
    const { host, pathname, search } = new URL(url);
    hosts.push(host);
    if (host === stopped) throw new Error("connection refused");
    if (host !== owner) return new Response(null, { status: 307, headers: { location: `http://${owner}${pathname}${search}` } });
    return new Response(null, { status: 204, headers: { "pico-next-seq": "0" } });
  };
  const transport = new Transport({ url: "http://a", seams: { clock, fetch } }, picoError);
  const source = new PicoLiveSource(transport, "/t?segment=1", new StreamIdentity("/t", null), { pollsOwner: true });
  const poll = async (): Promise<string> => {
    await source.longPoll(0, undefined).catch(() => hosts.push("failed"));
    return hosts.splice(0).join(" ");
  };
  expect([await poll(), await poll()]).toEqual(["a b", "b"]);
  owner = "c";
  expect([await poll(), await poll()]).toEqual(["b c", "c"]);
  await clock.advance(3000);
  expect(await poll()).toBe("a c");
  stopped = "c";
  owner = "b";
  expect([await poll(), await poll()]).toEqual(["c failed", "a b"]);
});
