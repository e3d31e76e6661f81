/** The overview's table of open Kafka transactions. */
import { expect, test } from "bun:test";
import { freePort } from "../../../scripts/free-port.ts";
import { RawKafkaClient } from "../../api/kafka/support/raw-client.ts";
import { RawProducer, TOPIC } from "../../api/kafka/transactions/producer.ts";
import { Dashboard } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";
import { createStream } from "./streams.ts";

describeInBrowser("transactions", () => {
  test(
    "the overview shows a transaction while it is open, with its id as text",
    async () => {
      const port = await freePort();
      await using dashboard = await Dashboard.start({ flags: ["--kafka-listen", `127.0.0.1:${port}`] });
      await createStream(dashboard.picoUrl, `/${TOPIC}`, { "content-type": "text/plain" });
      using client = await RawKafkaClient.connect(port);
      const producer = new RawProducer(client, 2, "<b>billing</b>");
      expect([await producer.init(600_000), await producer.send("a")]).toEqual(["NONE", "NONE"]);
      const page = await dashboard.open("");
      const row = page.getByRole("row").filter({ hasText: "<b>billing</b>" });
      expect(await row.textContent()).toMatch(/open.*s.*\/orders$/);
      await producer.end("commit");
      await page.getByText("No transaction is open.").waitFor();
      expect(dashboard.violations).toEqual({ crossOriginRequests: [], errors: [] });
    },
    TEST_MS_MAX,
  );
});
