/** The slips that an operator can make with a signal in the dashboard. */
import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import { z } from "zod";
import { defineQueue, PicoClient } from "../../../src/client/index.ts";
import { eventually } from "../../support/eventually.ts";
import { Dashboard } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";

const HOUR_MS = 3_600_000;

describeInBrowser("an invalid signal", () => {
  let dashboard: Dashboard;

  beforeAll(async () => {
    dashboard = await Dashboard.start();
  }, TEST_MS_MAX);

  afterEach(() => dashboard.closePages(), TEST_MS_MAX);
  afterAll(() => dashboard[Symbol.asyncDispose](), TEST_MS_MAX);

  test(
    "is shown in the dialog, and replacing it finishes the dead job with one charge",
    async () => {
      const client = new PicoClient({ url: dashboard.picoUrl });
      const orders = defineQueue(client, "orders", { body: z.null(), result: z.boolean(), signals: { approval: z.boolean() } });
      await orders.create({ attemptsMax: 1 });
      const ref = await orders.send(null);
      const isIn = (state) => eventually(`the job is ${state}`, async () => (await orders.job(ref).describe()).state === state);
      let chargeCount = 0;
      const stop = new AbortController();
      const handle = async (order) => {
        await order.step("charge", () => ++chargeCount);
        return order.waitFor("approval", HOUR_MS);
      };
      const working = orders.work(handle, { signal: stop.signal, onError() {} });
      await isIn("delayed");

      const page = await dashboard.open(`#/queues/orders?job=${ref}`);
      const dialog = page.getByRole("dialog");
      const send = async (text: string) => {
        await dialog.getByLabel("Value").fill(text);
        await dialog.getByRole("button", { name: "Send", exact: true }).click();
      };
      // The dialog watches the job only briefly, so a slow worker must have finished before it looks.
      await page.route(/\/signals$/, async (route) => {
        const response = await route.fetch();
        await isIn("dead");
        await route.fulfill({ response });
      });
      await page.getByRole("button", { name: "Send signal" }).click();
      await send("null");
      await dialog.getByText("would look like the wait's timeout").waitFor();
      await send('"yes"');
      await dialog.getByText(/has rejected this value.*expected boolean, received string/).waitFor();
      await dialog.getByRole("button", { name: "Cancel" }).click();

      await page.getByRole("button", { name: "Redrive", exact: true }).click();
      await dialog.getByText("The job still has the invalid signal").waitFor();
      await dialog.getByRole("button", { name: "Cancel" }).click();
      await page.getByRole("button", { name: "Edit" }).click();
      await dialog.getByText("a repeated charge charges again").waitFor();
      await dialog.getByRole("button", { name: "Go back" }).click();

      await page.getByRole("button", { name: "Replace signal" }).click();
      await dialog.getByText('has the invalid value "yes"').waitFor();
      await send("true");
      await page.getByText("The signal is sent").waitFor();
      expect([await orders.job(ref).result(), chargeCount]).toEqual([true, 1]);
      stop.abort();
      await working;
    },
    TEST_MS_MAX,
  );
});
