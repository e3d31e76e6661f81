import { expect, test } from "bun:test";
import { KeptSamples } from "../../../../src/node/admin/metrics/kept-samples.ts";

test("each round loads only a few queues, and yet every sample is taken and renewed", async () => {
  const kept = new KeptSamples();
  let samples = [];
  for (let round = 1; round <= 30; round++) {
    kept.beginRound();
    samples = await Promise.all(Array.from({ length: 200 }, (_, at) => kept.get(`queue ${at}`, true, async () => round)));
    expect(samples.filter((sample) => sample === round).length).toBeWithin(20, 41);
    expect(await kept.get("loaded", false, async () => round)).toBe(round);
  }
  expect(Math.min(...samples)).toBe(21);
});
