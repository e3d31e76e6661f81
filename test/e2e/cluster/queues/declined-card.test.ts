/** A customer pays again after a declined card, on a real node and through the client. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { PermanentError, PicoClient } from "../../../../src/client/index.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";
import { startServer, THIS_CHECKOUT } from "../../compatibility/checkout.ts";

setDefaultTimeout(120_000);

const ANY_PORTS = ["--listen", "--ds-listen", "--admin-listen"].flatMap((flag) => [flag, "127.0.0.1:0"]);
const ORDER_COUNT = 20;

test("an order whose card is declined is sent again with its id at once, and is charged once", async () => {
  await using folder = await makeTemporaryFolder();
  await using node = await startServer(THIS_CHECKOUT, ["--data-dir", folder.path, ...ANY_PORTS]);
  const payments = new PicoClient({ url: node.pico }).queue("payments");
  await payments.create();
  const charged: string[] = [];
  const charge = async (job) => {
    await job.step("charge", () => {
      if (job.json() === "declined card") throw new PermanentError("the card is declined");
      charged.push(job.id);
    });
    return "paid";
  };
  const pay = async (id: string, card: string) => payments.job(await payments.send(card, { id, output: true })).result();
  const ids = Array.from({ length: ORDER_COUNT }, (_, number) => `order-${number}`);
  const stopping = new AbortController();
  const working = payments.work(charge, { signal: stopping.signal, onError: () => {} });
  try {
    for (const id of ids) {
      const failure = await pay(id, "declined card").catch((error) => error);
      const second = await pay(id, "good card");
      const repeat = await pay(id, "good card");
      expect([failure.message, second, repeat]).toEqual([expect.stringContaining("the card is declined"), "paid", "paid"]);
    }
    const skipped: number[] = [];
    expect(await payments.redrive({ onSkipped: ({ count }) => skipped.push(count) })).toBe(0);
    expect([charged, skipped]).toEqual([ids, [ORDER_COUNT]]);
  } finally {
    stopping.abort();
    await working;
  }
});
