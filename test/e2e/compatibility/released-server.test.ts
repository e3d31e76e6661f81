/** What the current client does with a release that lacks a feature. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { PicoClient } from "../../../src/client/index.ts";
import { ANY_PORTS } from "../../support/child-server.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { startServer } from "./checkout.ts";
import { extractRelease, FIFTH_RELEASE, isReleaseThere } from "./release.ts";

setDefaultTimeout(300_000);

test.skipIf(!isReleaseThere())("with 0.5.0, a worker stops at its first step, says why, and uses no attempt", async () => {
  await using folder = await makeTemporaryFolder();
  using release = await extractRelease(FIFTH_RELEASE);
  await using server = await startServer(release.checkout, ["--data-dir", folder.path, ...ANY_PORTS]);
  const queue = new PicoClient({ url: server.pico }).queue("orders");
  await queue.create({ attemptsMax: 1, leaseMs: 600_000 });
  const ref = await queue.send("order");

  let chargeCount = 0;
  const error = await queue.work((message) => message.step("charge", () => ++chargeCount)).catch((reason: unknown) => reason);
  expect(error).toMatchObject({ code: "unsupported", message: expect.stringContaining("upgrade it to 0.6.0 or later") });
  expect(chargeCount).toBe(0);
  expect(await queue.describe()).toMatchObject({ ready: 1, leased: 0, dead: 0, failed: 0 });
  expect(await queue.receive()).toMatchObject([{ ref, attempt: 1 }]);
});
