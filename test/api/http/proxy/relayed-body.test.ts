import { expect, test } from "bun:test";
import type { IncomingMessage } from "node:http";
import { Readable } from "node:stream";
import { RelayedBody } from "../../../../src/api/http/proxy/relayed-body.ts";
import { KIB, MIB } from "../../../../src/lib/units.ts";
import { eventually } from "../../../support/eventually.ts";
import { strictBudget } from "../../../support/response-budgets.ts";

const SIZE = 200 * KIB;

test.each(["read", "cancel"])("bodies that clients do not read are bounded, and release their budget on %s", async (end) => {
  const budget = strictBudget(MIB);
  let ended = 0;
  const bodies = Array.from({ length: 8 }, () => {
    const source = Object.assign(new Readable({ read() {} }), { headers: {} });
    source.push(Buffer.alloc(SIZE));
    source.push(null);
    return new RelayedBody(source as IncomingMessage, budget, { onProgress() {}, onEnd: () => ended++ });
  });
  await eventually("three bodies are aborted", async () => ended === 3);
  // The runtime would print a reason.
  await expect(bodies[7]?.stream.getReader().read()).rejects.toBeUndefined();
  for (const { stream, isBlockedByClient } of bodies.slice(0, 5)) {
    expect(isBlockedByClient).toBeTrue();
    if (end === "cancel") await stream.cancel();
    else expect((await new Response(stream).bytes()).length).toBe(SIZE);
  }
  expect(ended).toBe(8);
  expect(() => budget.check(MIB)).not.toThrow();
});
