/** When the object store rejects writes, every page shows the stall, the overview explains it, and both recover afterwards. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { FAKE_BUCKET, FakeS3 } from "../../support/fake-s3.ts";
import { Dashboard } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";
import { append, createStream } from "./streams.ts";

const SLOW_DOWN = { status: 503, body: "<Error><Code>SlowDown</Code><Message>away</Message></Error>" };

describeInBrowser("a node whose WAL is stalled", () => {
  let store: FakeS3;
  let dashboard: Dashboard;

  beforeAll(async () => {
    store = await FakeS3.start();
    // A node starts even if it is not allowed to read the bucket's settings.
    const denied = { status: 403, body: "<Error><Code>AccessDenied</Code><Message>no</Message></Error>" };
    store.plan(({ query }) => query.has("versioning") || query.has("lifecycle"), { kind: "answer", answer: denied }, 2);
    dashboard = await Dashboard.start({
      flags: ["--storage", `s3://${FAKE_BUCKET}?endpoint=${store.endpoint}&pathStyle=true`],
      environment: { AWS_ACCESS_KEY_ID: "fake", AWS_SECRET_ACCESS_KEY: "fake-secret", AWS_REGION: "us-east-1" },
    });
    await createStream(dashboard.picoUrl, "/s", { "content-type": "text/plain" });
  }, TEST_MS_MAX);

  afterAll(async () => {
    await dashboard[Symbol.asyncDispose]();
    await store.stop();
    expect(dashboard.violations).toEqual({ crossOriginRequests: [], errors: [] });
  }, TEST_MS_MAX);

  test(
    "the pill and headline show a stall while /ready returns 200, and clear when writes resume",
    async () => {
      const overview = await dashboard.open("");
      const streams = await dashboard.open("#/streams");
      const pillOf = (label: string) =>
        Promise.all([overview, streams].map((page) => page.locator("#status-pill").getByText(label, { exact: true }).waitFor()));
      await pillOf("Ready");

      store.plan(
        ({ method, key }) => method === "PUT" && key.includes("/wal/"),
        { kind: "answer", answer: SLOW_DOWN },
        Number.POSITIVE_INFINITY,
      );
      const waiting = fetch(`${dashboard.picoUrl}/s`, { method: "POST", body: "waits" });
      await pillOf("Stalled");
      await overview.getByText(/^This node is rejecting appends: .+\. Reads continue while the database responds$/).waitFor();
      await overview.locator(".tile", { hasText: "Write-ahead log" }).getByText("stalled: appends are rejected").waitFor();
      expect((await fetch(`${dashboard.adminUrl}/ready`)).status).toBe(200);

      store.forget();
      await pillOf("Ready");
      await overview.getByText("This node is ready").waitFor();
      await waiting;
      await append(dashboard.picoUrl, "/s", "taken");
    },
    TEST_MS_MAX,
  );
});
