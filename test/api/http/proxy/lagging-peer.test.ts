/** A stopping node whose peer has not yet read the end of its registration. */
import { expect, test } from "bun:test";
import { withHandovers } from "../../../../src/api/http/pipeline/handover-protocol.ts";
import { nodeStopping } from "../../../../src/lib/errors.ts";
import { Handovers, PEER_SILENCE_MS } from "../../../../src/services/ownership/handovers.ts";
import { ManualClock } from "../../../support/manual-clock.ts";

const WAIT_MS_MAX = 15_000;
const PAUSE_MS = 200;

test.each([
  ["a peer", 5000, 5000 + PEER_SILENCE_MS],
  ["a peer", 20_000, WAIT_MS_MAX],
  ["a client", 5000, 0],
])("if %s keeps sending for %d ms, the port stays open for %d ms", async (sender, sendingMs, expectedMs) => {
  const clock = new ManualClock();
  const stopping = AbortSignal.abort();
  const handovers = new Handovers({ clock, metadata: { onApplied() {} }, stopping });
  const { beforeSend } = withHandovers({ clock, handovers, holds: {}, stopping }, "pico", () => undefined, {});
  const exchange = { forwarded: sender === "a peer" ? {} : null, error: nodeStopping(), meter: null };
  const reject = () => beforeSend(exchange, new Response(null, { status: 503 }));
  reject();
  for (let atMs = PAUSE_MS; atMs <= sendingMs; atMs += PAUSE_MS) clock.schedule(atMs, reject);

  const startMs = clock.monotonicMs();
  const waitedMs = handovers.awaitSilentPeers(WAIT_MS_MAX).then(() => clock.monotonicMs() - startMs);
  await clock.advance(30_000);
  expect(await waitedMs).toBe(expectedMs);
});
