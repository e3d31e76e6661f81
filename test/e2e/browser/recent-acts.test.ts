/** The overview's table of recent acts. */
import { expect, test } from "bun:test";
import { scopeOfRole } from "../../../src/domain/auth/roles.ts";
import { issue, ok, ROOT } from "../../services/auth/secure-cluster.ts";
import { Dashboard, HOSTILE } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";

describeInBrowser("recent acts", () => {
  test(
    "a colleague's pause and redrive stay in the short list while a worker pauses keys in many queues",
    async () => {
      await using dashboard = await Dashboard.start({ flags: ["--auth", "required", "--auth-bootstrap-token", ROOT] });
      dashboard.expectFailures(/status of 401/);
      const scope = { streams: [{ prefix: "" }], groups: { stream: { read: true, write: true } }, audiences: ["pico"] } as const;
      const worker = await issue({ admin: dashboard.adminUrl }, scope, "worker");
      const post = (token: string, url: string, body: object = {}) => ok(token, url, { method: "POST", body });
      const queues = Array.from("abcdefghijkl", (tenant) => `${dashboard.picoUrl}/_sys/queues/${tenant}%2Femails`);
      for (const queue of queues) await ok(ROOT, queue, { method: "PUT", body: { fair: true } });

      const mounted = `${dashboard.adminUrl}/pico/_sys/queues/a%2Femails`;
      await post(ROOT, `${mounted}/messages`, { body: "job" });
      await post(ROOT, `${mounted}/settle`, { reject: [{ receipt: (await post(ROOT, `${mounted}/receive`)).messages[0].receipt }] });
      await post(ROOT, `${mounted}/redrive`);
      await post(ROOT, `${mounted}/pause-key`, { key: HOSTILE, forMs: 60_000 });
      for (let round = 0; round < 25; round++) {
        await Promise.all(queues.map((queue) => post(worker, `${queue}/pause-key`, { key: "busy", forMs: 1000 })));
      }

      const page = await dashboard.open("");
      await page.getByLabel("Token", { exact: true }).fill(ROOT);
      await page.getByRole("button", { name: "Log in", exact: true }).click();
      const rows = page.getByRole("region", { name: "Recent acts" }).locator("tbody tr");
      await rows.nth(9).waitFor();
      const cellsOf = async (text: string) => (await rows.filter({ hasText: text }).locator("th, td").allTextContents()).slice(1, 5);
      expect(await cellsOf("for 1 min")).toEqual(["pause key", "a/emails", `${HOSTILE} for 1 min`, "root"]);
      expect(await cellsOf("redrive")).toEqual(["redrive dead letters", "a/emails", "1 job", "root"]);
      expect(await dashboard.hasRun(page)).toBe(false);
    },
    TEST_MS_MAX,
  );

  test(
    "an operator of one prefix sees the acts on its queues, and why the token is hidden",
    async () => {
      await using dashboard = await Dashboard.start({ flags: ["--auth", "required", "--auth-bootstrap-token", ROOT] });
      dashboard.expectFailures(/status of 401/);
      const scope = { ...scopeOfRole("operator", { isNarrowed: true }), streams: [{ prefix: "/crm/" }], audiences: ["admin"] } as const;
      const operator = await issue({ admin: dashboard.adminUrl }, scope, "on-call");
      for (const queue of ["crm%2Fmail", "payroll"]) {
        await ok(ROOT, `${dashboard.picoUrl}/_sys/queues/${queue}`, { method: "PUT", body: {} });
        await ok(ROOT, `${dashboard.picoUrl}/_sys/queues/${queue}`, { method: "PATCH", body: { paused: true } });
      }

      const page = await dashboard.open("");
      await page.getByLabel("Token", { exact: true }).fill(operator);
      await page.getByRole("button", { name: "Log in", exact: true }).click();
      const panel = page.getByRole("region", { name: "Recent acts" });
      await page.getByText("Seeing who has acted needs the operation list_tokens").waitFor();
      const cells = await panel.locator("tbody th, tbody td").allTextContents();
      expect(cells.slice(1)).toEqual(["pause queue", "crm/mail", "–", "hidden", "127.0.0.1 (pico)"]);
    },
    TEST_MS_MAX,
  );
});
