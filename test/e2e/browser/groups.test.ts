/** The pages of consumer groups, on a node that does not coordinate the group. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { join } from "node:path";
import type { Locator } from "playwright-core";
import { TestNode } from "../cluster/test-node.ts";
import { Dashboard, HOSTILE, untilInPage } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";
import { appendMany, createStream } from "./streams.ts";

const GROUP = `billing/eu?#%${HOSTILE}`;
const STREAM = `/logs${HOSTILE}`;

describeInBrowser("consumer groups", () => {
  let other: TestNode;
  let otherUrl: string;
  let dashboard: Dashboard;

  beforeAll(async () => {
    other = await TestNode.create();
    await other.start(...flagsOf(2));
    otherUrl = `http://127.0.0.1:${other.ports.pico}`;
    // Without slots, the balancer cannot make this node the coordinator.
    dashboard = await Dashboard.start({ flags: [...flagsOf(1), "--slots", "0"] });
    dashboard.expectFailures(/status of 404 .*\/_groups\//);
  }, TEST_MS_MAX);

  afterAll(async () => {
    await dashboard[Symbol.asyncDispose]();
    await other[Symbol.asyncDispose]();
    expect(dashboard.violations).toEqual({ crossOriginRequests: [], errors: [] });
  }, TEST_MS_MAX);

  function flagsOf(nodeId: number): string[] {
    const at = (path: string) => join(other.folder, path);
    const stores = ["--storage", `1@file://${at("objects")}`, "--wal", `2@file://${at(`wal-${nodeId}`)}`];
    return ["--node-id", String(nodeId), "--meta-url", `sqlite:${at("meta.db")}`, ...stores];
  }

  /** Sends JSON to the other node's Pico listener, and returns the response's body. */
  async function send(method: string, path: string, body: object): Promise<string> {
    const request = { method, headers: { "content-type": "application/json" }, body: JSON.stringify(body) };
    const response = await fetch(otherUrl + path, request);
    const text = await response.text();
    if (!response.ok) throw new Error(`${method} ${path}: ${response.status} ${text}`);
    return text;
  }

  const groupPath = (group: string): string => `/_groups/${encodeURIComponent(group)}`;
  const commit = (group: string, position: number): Promise<string> =>
    send("PUT", `${groupPath(group)}/offsets`, { offsets: { [STREAM]: { position } } });

  test(
    "lists groups, and follows the members, units and lag of one",
    async () => {
      const page = await dashboard.open("#/groups");
      await page.getByText("pico read /orders --group billing -f").waitFor();

      await createStream(otherUrl, STREAM);
      await appendMany(otherUrl, STREAM, 30, String);
      await createStream(otherUrl, "/orders", { "pico-segments": "1..4" });
      await appendMany(otherUrl, "/orders", 5, String);
      await send("POST", "/_sys/topics/orders", { split: 0 });
      await commit(GROUP, 10);
      await Promise.all(Array.from({ length: 100 }, (_, index) => commit(`audit-${index}`, 0)));
      const member = { subscription: [STREAM, "/orders"], clientId: HOSTILE, sessionTimeoutMs: TEST_MS_MAX };
      const { memberId } = JSON.parse(await send("POST", `${groupPath(GROUP)}/members`, member));
      const direct = await fetch(dashboard.picoUrl + groupPath(GROUP), { redirect: "manual" });
      expect(direct.headers.get("location")).toStartWith(otherUrl);

      await page.reload();
      await page.getByText("Groups: 100 on this page").waitFor();
      await page.getByRole("rowheader").first().getByText(GROUP).waitFor();
      await page.getByRole("columnheader").first().getByRole("button").click();
      await page.getByRole("rowheader").first().getByText("audit-").waitFor();
      await page.getByRole("button", { name: "Next" }).click();
      await page.getByText("Groups: 1 on this page").waitFor();
      await page.keyboard.press("/");
      await page.keyboard.type("bill");
      await page.getByText("Groups that begin with bill: 1").waitFor();
      await page.getByRole("link", { name: GROUP }).click();

      await page.getByText("stable", { exact: true }).waitFor();
      const rowOf = (unit: string): Locator =>
        page.getByRole("row").filter({ has: page.getByRole("rowheader", { name: unit, exact: true }) });
      const cellsOf = (unit: string): Promise<string[]> => rowOf(unit).getByRole("cell").allTextContents();
      expect(await cellsOf(memberId)).toEqual([HOSTILE, "–", `${STREAM}/orders`, "2"]);
      expect(await cellsOf(STREAM)).toEqual(["10", "30", "20", expect.stringMatching(/^\d.* m?s$|min/), memberId, "–", "Reset"]);
      expect(await cellsOf("/orders?segment=1")).toEqual(["not committed", "0", "0", "none", "–", "/orders?segment=0", "Reset"]);
      expect(await rowOf("/orders?segment=0").getByRole("link").getAttribute("href")).toBe("#/streams/orders?segment=0");
      await page.getByRole("img", { name: /Total lag.*Records25$/ }).waitFor();
      await appendMany(otherUrl, STREAM, 15, String);
      await page.getByRole("img", { name: /Total lag.*Records40$/ }).waitFor();
      expect(await dashboard.hasRun(page)).toBe(false);

      await page.goBack();
      await page.getByText("Groups that begin with bill: 1").waitFor();

      // Stands in for a unit whose owner does not respond.
      await page.route("**/pico/_groups/*", async (route) => {
        const response = await route.fetch();
        const group = await response.json();
        Object.assign(group.units[0], { nextSeq: null, lag: null, lagMs: null });
        await route.fulfill({ response, json: group });
      });
      await page.getByRole("link", { name: GROUP }).click();
      await page.getByText("at least 5", { exact: true }).waitFor();
      expect(await cellsOf(STREAM)).toEqual(["10", "unknown", "unknown", "unknown", memberId, "–", "Reset"]);
      await page.setViewportSize({ width: 390, height: 844 });
      await untilInPage(page, "document.documentElement.scrollWidth === 390");
      await page.unrouteAll({ behavior: "wait" });

      await page.goto(`${dashboard.adminUrl}/#/groups/nobody`);
      await page.getByRole("heading", { name: "Group not found" }).waitFor();
    },
    TEST_MS_MAX,
  );
});
