/**
 * Opens the executable's API explorer in a Chromium that can reach only the node. Checks that every operation is shown, that
 * "Try it out" calls the node with a token, and that the page's Content-Security-Policy blocks nothing. Run `./compile.sh` first.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Page } from "playwright-core";
import { ok, ROOT } from "../../services/auth/secure-cluster.ts";
import { closeWithoutChromium, launchChromium } from "../../support/chromium.ts";
import { SuiteVerdicts } from "../../support/test-report.ts";
import { EXECUTABLE, freePorts, NodeProcess } from "../cluster/node-process.ts";

/** Generous, for a busy machine. */
const STEP_MS_MAX = 30_000;

process.exit(await main());

async function main(): Promise<number> {
  const browser = await launchChromium();
  if (browser === null) return closeWithoutChromium();
  const directory = mkdtempSync(join(tmpdir(), "pico-explorer-"));
  const ports = await freePorts();
  const flags = ["--auth", "required", "--auth-bootstrap-token", ROOT];
  const node = NodeProcess.spawn({
    program: EXECUTABLE,
    ports,
    flags,
    dataDirectory: join(directory, "data"),
    logPath: join(directory, "log"),
  });
  try {
    await node.ready();
    const page = await browser.newPage();
    page.setDefaultTimeout(STEP_MS_MAX);
    await page.addInitScript(`sessionStorage.setItem("pico-admin-token", "${ROOT}")`);
    return await runCases(page, `http://127.0.0.1:${ports.admin}`);
  } finally {
    await browser.close();
    await node.kill();
    rmSync(directory, { recursive: true, force: true });
  }
}

async function runCases(page: Page, origin: string): Promise<number> {
  const pageErrors: string[] = [];
  const crossOriginUrls: string[] = [];
  // Violations of the Content-Security-Policy are reported on the console.
  page.on("console", (message) => void (message.type() === "error" && pageErrors.push(message.text())));
  page.on("pageerror", (error) => void pageErrors.push(error.message));
  page.on(
    "request",
    (request) =>
      void (/^(data:|blob:)/.test(request.url()) || request.url().startsWith(`${origin}/`) || crossOriginUrls.push(request.url())),
  );

  const cases: readonly (readonly [string, () => Promise<void>])[] = [
    ["every operation is shown", () => showsEveryOperation(page, origin)],
    ["Try it out calls the admin API with the dashboard's token", async () => assertEqual(await tryOut(page, "getAdminCluster"), "200")],
    ["Try it out creates a plain stream from a name with a leading slash", () => createsStream(page, origin)],
    ["Authorize sets another token, and the page shows neither", () => usesAnotherToken(page, origin)],
    ["operations of another listener cannot be tried", () => cannotTryOtherListener(page)],
    ["no request went to another origin", async () => assertEqual(crossOriginUrls, [])],
    ["the Content-Security-Policy blocked nothing", async () => assertEqual(pageErrors, [])],
  ];
  const verdicts = new SuiteVerdicts();
  for (const [name, run] of cases) {
    const problems = await run().then(
      () => [],
      (error: unknown) => [Bun.inspect(error)],
    );
    verdicts.judge(name, problems);
  }
  return verdicts.close();
}

async function showsEveryOperation(page: Page, origin: string): Promise<void> {
  const document = (await (await fetch(`${origin}/openapi.json`)).json()) as { paths: Record<string, Record<string, unknown>> };
  const described = Object.values(document.paths).flatMap((item) => Object.keys(item).filter((key) => key !== "servers"));
  await page.goto(`${origin}/docs`);
  await page.locator(".opblock").first().waitFor();
  assertEqual(await page.locator(".opblock").count(), described.length);
}

/** Runs an operation and returns the response status that the page shows. */
async function tryOut(page: Page, operationId: string, name?: string): Promise<string> {
  const block = page.locator(`[id$="-${operationId}"]`);
  await block.locator(".opblock-summary-control").click();
  await block.getByRole("button", { name: "Try it out" }).click();
  if (name !== undefined) await block.locator('[data-param-name="name"] input').fill(name);
  await block.getByRole("button", { name: "Execute" }).click();
  const status = block.locator("tr.response td.response-col_status").first();
  await block.locator(".live-responses-table").first().waitFor();
  return ((await status.textContent()) ?? "").trim();
}

async function createsStream(page: Page, origin: string): Promise<void> {
  const sent = page.waitForRequest((request) => request.method() === "PUT");
  assertEqual(await tryOut(page, "putPicoName", "/orders/eu"), "201");
  const optionalHeaders = Object.keys((await sent).headers()).filter((name) => /^(pico|if)-/.test(name));
  assertEqual(optionalHeaders, []);
  const stream = await ok(ROOT, `${origin}/admin/streams/orders/eu`);
  assertEqual([stream.name, stream.ttlSeconds], ["/orders/eu", null]);
  assertEqual(await page.locator('[id$="-putPicoName"] .request-url pre').textContent(), `${origin}/pico/orders%2Feu`);
}

async function usesAnotherToken(page: Page, origin: string): Promise<void> {
  const body = { id: "second", scope: { ops: ["node_read"], audiences: ["admin"] } };
  const { token } = await ok(ROOT, `${origin}/admin/tokens`, { method: "POST", body });
  await page.locator(".auth-wrapper .authorize").click();
  const dialog = page.locator(".modal-ux");
  await dialog.getByText("Logout").click();
  await dialog.locator("input").fill(token);
  await dialog.locator("button.authorize").click();
  await dialog.locator("button.btn-done").click();
  assertEqual(await tryOut(page, "getAdminIdentity"), "200");
  const block = page.locator('[id$="-getAdminIdentity"]');
  await block.locator(".live-responses-table").getByText('"second"').waitFor();
  await block.locator(".curl").getByText("Authorization: Bearer TOKEN").waitFor();
  const html = await page.content();
  assertEqual([html.includes(token), html.includes(ROOT)], [false, false]);
}

async function cannotTryOtherListener(page: Page): Promise<void> {
  const block = page.locator('[id$="-headDurableStreamsName"]');
  await block.locator(".opblock-summary-control").click();
  await block.locator(".opblock-body .parameters").first().waitFor();
  assertEqual(await block.getByRole("button", { name: "Try it out" }).count(), 0);
}

function assertEqual(found: unknown, expected: unknown): void {
  if (!Bun.deepEquals(found, expected)) throw new Error(`found ${JSON.stringify(found)}, expected ${JSON.stringify(expected)}`);
}
