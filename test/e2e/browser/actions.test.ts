/** Actions in the dashboard (create, append, close, trim, delete) and how their errors are shown. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";
import type { Response } from "playwright-core";
import { Dashboard } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";
import { append, createStream } from "./streams.ts";

describeInBrowser("actions", () => {
  let dashboard: Dashboard;

  beforeAll(async () => {
    dashboard = await Dashboard.start();
    dashboard.expectFailures(/status of 404/, /status of 40[09] .*\/pico\//);
  }, TEST_MS_MAX);

  afterAll(async () => {
    await dashboard[Symbol.asyncDispose]();
    expect(dashboard.violations).toEqual({ crossOriginRequests: [], errors: [] });
  }, TEST_MS_MAX);

  const head = (name: string) => fetch(dashboard.picoUrl + name, { method: "HEAD" });
  const deleteStream = (name: string) => fetch(dashboard.picoUrl + name, { method: "DELETE" });

  test(
    "an empty node shows example commands with its address, and the form creates a stream",
    async () => {
      const page = await dashboard.open("#/streams");
      await page.getByText("No streams yet").waitFor();
      await page.locator(".command", { hasText: `${dashboard.picoUrl}/hello` }).waitFor();
      await page.getByRole("button", { name: "Create one here" }).click();
      await page.getByLabel("Name", { exact: true }).fill("made/here");
      await page.getByLabel("Content type").fill("application/json");
      await page.getByLabel("TTL", { exact: true }).fill("2");
      await page.getByLabel("TTL unit").selectOption("hours");
      await page.getByRole("button", { name: "Create", exact: true }).click();
      await page.getByRole("heading", { name: "/made/here" }).waitFor();
      const { headers } = await head("/made/here");
      expect([headers.get("content-type"), headers.get("pico-ttl")]).toEqual(["application/json", "7200"]);
      await page.close();
    },
    TEST_MS_MAX,
  );

  test(
    "appends a record with a key, and accepts only JSON for a JSON stream",
    async () => {
      const page = await dashboard.open("#/streams/made/here?view=append");
      await page.getByLabel("Body").fill("{not json");
      await page.getByRole("button", { name: "Append", exact: true }).click();
      await page.getByText("The body is not JSON, and this is a JSON stream.").waitFor();
      expect((await head("/made/here")).headers.get("pico-next-seq")).toBe("0");
      await page.getByLabel("Body").fill('{"big":12345678901234567890}');
      await page.getByLabel("Key (optional)").fill("schlüssel");
      await page.getByRole("button", { name: "Append", exact: true }).click();
      await page.getByRole("link", { name: "offset 0" }).waitFor();
      await page.getByText("One per line", { exact: true }).click();
      await page.getByLabel("Body").fill("1\n\n2\n3");
      await page.getByRole("button", { name: "Append", exact: true }).click();
      await page.getByRole("link", { name: "offset 1" }).waitFor();
      const records = (await (await fetch(`${dashboard.picoUrl}/made/here`)).json()) as { key?: string; body: string }[];
      expect(records.map(({ key, body }) => [key, body])).toEqual([
        ["schlüssel", '{"big":12345678901234567890}'],
        ["schlüssel", "1"],
        ["schlüssel", "2"],
        ["schlüssel", "3"],
      ]);
      await page.close();
    },
    TEST_MS_MAX,
  );

  test(
    "the button stays disabled while an append is in flight",
    async () => {
      await createStream(dashboard.picoUrl, "/slow", { "content-type": "text/plain" });
      const page = await dashboard.open("#/streams/slow?view=append");
      const gate = Promise.withResolvers<void>();
      await page.route("**/pico/slow", async (route) => {
        if (route.request().method() === "POST") await gate.promise;
        await route.continue();
      });
      await page.getByLabel("Body").fill("once");
      const button = page.getByRole("button", { name: "Append", exact: true });
      await button.click();
      // Wait for two refreshes of the stream's state, each of which updates the button.
      for (let poll = 0; poll < 2; poll++) {
        const isHead = (response: Response) => response.request().method() === "HEAD" && response.url().endsWith("/pico/slow");
        await page.waitForResponse(isHead);
      }
      await page.getByLabel("Body").press("Tab");
      expect(await button.isDisabled()).toBe(true);
      gate.resolve();
      await page.getByRole("link", { name: "offset 0" }).waitFor();
      await page.getByRole("button", { name: "Append", exact: true, disabled: false }).waitFor();
      expect((await head("/slow")).headers.get("pico-next-seq")).toBe("1");
      await page.unrouteAll({ behavior: "wait" });
      await page.close();
      await deleteStream("/slow");
    },
    TEST_MS_MAX,
  );

  test(
    "an append that the browser resends after a broken connection is stored once",
    async () => {
      await createStream(dashboard.picoUrl, "/repeated", { "content-type": "text/plain" });
      // A keep-alive relay that forwards every POST but closes the connection instead of returning the first response.
      let posts = 0;
      const relay = createServer((client) => {
        const server = connect(dashboard.ports.admin, "127.0.0.1");
        let isLost = false;
        client.on("data", (request) => {
          if (request.toString("latin1").startsWith("POST ")) isLost = ++posts === 1;
          server.write(request);
        });
        server.on("data", (response) => (isLost ? client.destroy() : client.write(response)));
        for (const [socket, other] of [[client, server] as const, [server, client] as const]) {
          socket.on("error", () => undefined);
          socket.on("close", () => other.destroy());
        }
      });
      await once(relay.listen(0, "127.0.0.1"), "listening");
      const page = await (await dashboard.newContext()).newPage();
      await page.addInitScript("Math.random = () => 0");
      await page.goto(`http://127.0.0.1:${(relay.address() as AddressInfo).port}/#/streams/repeated?view=append`);
      await page.getByLabel("Body").fill("once");
      await page.getByRole("button", { name: "Append", exact: true }).click();
      await page.getByText("1 record durable").waitFor();
      expect(posts).toBe(2);
      expect((await head("/repeated")).headers.get("pico-next-seq")).toBe("1");
      // Append again with the same producer id and an earlier clock.
      await page.evaluate("{ const { now } = Date; Date.now = () => now() - 3600_000 }");
      await page.getByLabel("Body").fill("again");
      await page.getByRole("button", { name: "Append", exact: true }).click();
      await page.getByRole("link", { name: "offset 1" }).waitFor();
      expect(posts).toBe(4);
      await page.close();
      relay.close();
      await deleteStream("/repeated");
    },
    TEST_MS_MAX,
  );

  test(
    "trim, close and delete run only after the exact stream name is typed",
    async () => {
      const page = await dashboard.open("#/streams/made/here");
      await page.getByRole("button", { name: "Trim" }).click();
      const trim = page.getByRole("dialog").getByRole("button", { name: "Trim" });
      expect(await trim.isDisabled()).toBe(true);
      await page.getByLabel("First offset to keep").fill("2");
      for (const wrong of ["made/here", "/made/her", "/Made/here", "/made/here/"]) {
        await page.getByLabel("Type the name").fill(wrong);
        expect(await trim.isDisabled()).toBe(true);
      }
      await page.getByLabel("Type the name").fill("/made/here");
      await trim.click();
      await page.getByText("The first offset of /made/here is 2").waitFor();
      expect((await head("/made/here")).headers.get("pico-start-seq")).toBe("2");

      await page.getByRole("button", { name: "Close" }).click();
      await page.getByLabel("Type the name").fill("/made/here");
      await page.getByRole("button", { name: "Close permanently" }).click();
      await page.getByText("Closed /made/here").waitFor();
      expect((await head("/made/here")).headers.get("pico-closed")).toBe("true");
      await page.getByText("closed", { exact: true }).waitFor();
      expect(await page.getByRole("button", { name: "Close" }).isDisabled()).toBe(true);

      await page.getByRole("button", { name: "Delete" }).click();
      await page.getByLabel("Type the name").fill("/made/here");
      await page.getByRole("button", { name: "Delete permanently", disabled: false }).waitFor();
      await page.keyboard.press("Enter");
      await page.getByText("Deleted /made/here").waitFor();
      expect((await head("/made/here")).status).toBe(404);
      await page.getByText("No streams yet").waitFor();
      await page.close();
    },
    TEST_MS_MAX,
  );

  test(
    "a form shows the server's error and keeps its input",
    async () => {
      await createStream(dashboard.picoUrl, "/taken", { "content-type": "text/plain" });
      const page = await dashboard.open("#/streams");
      await page.getByRole("button", { name: "Create stream" }).click();
      await page.getByLabel("Name", { exact: true }).fill("/taken");
      await page.getByRole("button", { name: "Create", exact: true }).click();
      await page.getByRole("alert").getByText("409 conflict").waitFor();
      expect(await page.getByLabel("Name", { exact: true }).inputValue()).toBe("/taken");
      await page.getByLabel("Name", { exact: true }).fill("/_sys/mine");
      await page.getByRole("button", { name: "Create", exact: true }).click();
      await page.getByRole("alert").getByText("400 bad_request").waitFor();

      // Another client closes the stream while the form is open.
      await page.goto(`${dashboard.adminUrl}/#/streams/taken?view=append`);
      await page.getByLabel("Body").fill("too late");
      const button = page.getByRole("button", { name: "Append", exact: true });
      await button.waitFor();
      await page.route("**/pico/taken", async (route) => {
        if (route.request().method() === "POST") await append(dashboard.picoUrl, "/taken", "the last", { "pico-closed": "true" });
        await route.continue();
      });
      await button.click();
      await page.getByRole("alert").getByText("409 closed").waitFor();
      expect(await page.getByLabel("Body").inputValue()).toBe("too late");
      await page.close();
    },
    TEST_MS_MAX,
  );

  test(
    "a recreated stream shows nothing from its previous incarnation",
    async () => {
      const { picoUrl } = dashboard;
      await createStream(picoUrl, "/recreated", { "content-type": "text/plain" });
      await append(picoUrl, "/recreated", "of the first");
      const page = await dashboard.open("#/streams/recreated");
      const live = await dashboard.open("#/streams/recreated?view=live");
      for (const each of [page, live]) await each.locator(".record-preview").getByText("of the first").waitFor();
      expect((await deleteStream("/recreated")).status).toBe(204);
      for (const each of [page, live]) await each.getByText("Stream not found").waitFor();
      await page.getByRole("button", { name: "Create it" }).click();
      await page.getByRole("button", { name: "Create", exact: true }).click();
      await page.getByText("No records yet").waitFor();
      expect(await page.locator(".record").count()).toBe(0);
      await page.getByRole("link", { name: "Append", exact: true }).click();
      await page.getByText("This is a JSON stream").waitFor();
      await append(picoUrl, "/recreated", '"of the second"');
      await live.locator(".record-preview").getByText("of the second").waitFor();
      expect(await live.locator(".record").count()).toBe(1);
      await live.close();

      // The same holds if the page never saw the stream missing.
      await page.getByRole("link", { name: "Records", exact: true }).click();
      await page.locator(".record-preview").getByText("of the second").waitFor();
      expect((await deleteStream("/recreated")).status).toBe(204);
      await createStream(picoUrl, "/recreated");
      await page.getByText("No records yet").waitFor();
      expect(await page.locator(".record").count()).toBe(0);
      await page.close();
    },
    TEST_MS_MAX,
  );
});
