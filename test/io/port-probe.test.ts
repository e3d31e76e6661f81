import { expect, test } from "bun:test";
import { freePort } from "../../scripts/free-port.ts";
import { createPortProbe } from "../../src/io/port-probe.ts";
import { ManualClock } from "../support/manual-clock.ts";

// The clock never advances, so no probe times out on a slow machine.
const probe = createPortProbe(new ManualClock());

test.each(["127.0.0.1", "localhost"])("a port on %s is open while a process listens, and refused afterwards", async (host) => {
  const server = Bun.listen({ hostname: "127.0.0.1", port: await freePort(), socket: { data() {} } });
  const address = `https://${host}:${server.port}/behind/a/path`;
  expect(await probe(address)).toBe("open");
  server.stop(true);
  expect(await probe(address)).toBe("refused");
});

test("an address that is not a URL is not taken for a refusal", async () => {
  expect(await probe("not a URL")).toBe("unknown");
});

test("a timeout is not taken for a refusal", async () => {
  const address = `http://127.0.0.1:${await freePort()}`;
  const timeouts = [];
  const schedule = (_delayMs, run) => {
    timeouts.push(run);
    return { cancel() {} };
  };
  const state = createPortProbe({ schedule })(address);
  timeouts[0]();
  expect(await state).toBe("unknown");
});
