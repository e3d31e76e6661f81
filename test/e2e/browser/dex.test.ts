/** The dashboard and the guide's page, against a real Dex that is set up by its recipe. */
import { expect, test } from "bun:test";
import type { Page } from "playwright-core";
import { DEX_MISSING, type DexServer, dexIssuer, isDexThere, startDex } from "../../../scripts/dex.ts";
import { freePort } from "../../../scripts/free-port.ts";
import { ALL, ok, ROOT, statusOf } from "../../services/auth/secure-cluster.ts";
import { allowSkip } from "../../support/allow-skip.ts";
import { recipeBlock, recipeFlags } from "../../support/provider-recipes.ts";
import { Dashboard } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";
import { addNote, serveNotesPage } from "./notes-page.ts";

const ADDRESS = "support@example.com";
const PASSWORD = "only for tests";
const SUPPORT = { streams: [{ prefix: "" }], groups: { stream: ALL, admin: { read: true } }, audiences: ["admin", "pico"] };
/** With these, the token has about 30 KB. */
const OTHER_GROUPS = Array.from({ length: 700 }, (_, index) => `department-${index}-of-the-company`);

async function startDexFor(port: number, origins: readonly string[]): Promise<DexServer> {
  const recipe = Bun.YAML.parse(recipeBlock("Dex", "yaml")) as { staticClients: { redirectURIs?: string[] }[] };
  const redirectURIs = origins.map((origin) => `${origin}/`);
  const hash = await Bun.password.hash(PASSWORD, { algorithm: "bcrypt", cost: 10 });
  return startDex(port, {
    web: { allowedOrigins: origins },
    staticClients: recipe.staticClients.map((client) => (client.redirectURIs === undefined ? client : { ...client, redirectURIs })),
    oauth2: { skipApprovalScreen: true },
    enablePasswordDB: true,
    staticPasswords: [{ email: ADDRESS, hash, username: "support", userID: "1", groups: [...OTHER_GROUPS, "support"] }],
  });
}

async function logInAtDex(page: Page): Promise<void> {
  await page.locator("#login").fill(ADDRESS);
  await page.locator("#password").fill(PASSWORD);
  await page.locator("#submit-login").click();
}

describeInBrowser("with Dex", () => {
  if (!isDexThere()) console.log(allowSkip(DEX_MISSING));

  test.skipIf(!isDexThere())(
    "a user with many groups signs in to the dashboard and to a page, is renewed, and is named in an audit line",
    async () => {
      const dexPort = await freePort();
      const pagePort = await freePort();
      const flags = recipeFlags("Dex", dexIssuer(dexPort));
      // Dex must know the dashboard's port, and a node that starts before its provider waits 30 s for the keys. So it is restarted.
      await using node = await Dashboard.start({ flags: ["--auth", "required", "--auth-bootstrap-token", ROOT, ...[...flags].flat()] });
      await using dex = await startDexFor(dexPort, [node.adminUrl, `http://127.0.0.1:${pagePort}`]);
      await node.kill();
      await node.restart();
      node.expectFailures(/status of 401/);
      await ok(ROOT, `${node.adminUrl}/admin/tokens`, { method: "POST", body: { id: "oidc/support", scope: SUPPORT } });

      const page = await node.open("");
      const nextTokens = async () => (await page.waitForResponse(`${dex.issuer}/token`)).json();
      await page.getByRole("button", { name: "Sign in" }).click();
      const [first] = await Promise.all([nextTokens(), logInAtDex(page)]);
      await page.getByRole("button", { name: `Signed in as ${ADDRESS}` }).waitFor();
      expect(first.access_token.length).toBeGreaterThan(16_384);
      expect(await statusOf(first.id_token, `${node.picoUrl}/_sys/identity`)).toBe(401);

      const passMostOfTheLife = `{ const { now } = Date; Date.now = () => now() + ${(first.expires_in - 30) * 1000}; }`;
      const [renewed] = await Promise.all([nextTokens(), page.evaluate(passMostOfTheLife)]);
      for (const method of ["PUT", "DELETE"]) await ok(renewed.access_token, `${node.picoUrl}/orders`, { method });
      const { acts } = await ok(ROOT, `${node.adminUrl}/admin/audit`);
      expect(acts[0]).toMatchObject({ act: "delete", token: "oidc/support", user: ADDRESS });

      const settings = { scope: flags.get("--oidc-scope") };
      await using site = await serveNotesPage(node, { issuer: dex.issuer, clientId: "dashboard", settings, port: pagePort });
      const notes = await (await node.newContext()).newPage();
      await notes.goto(site.url.href, { waitUntil: "commit" });
      await logInAtDex(notes);
      expect(await addNote(notes, "tea")).toEqual(["tea"]);
      expect(await ok(ROOT, `${node.picoUrl}/users/${acts[0].subject}/notes`)).toHaveLength(1);
    },
    TEST_MS_MAX,
  );
});
