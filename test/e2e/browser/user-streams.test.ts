/** The page in docs/guides/user-streams.md, in a real browser and with a real provider. */
import { expect, test } from "bun:test";
import type { Page } from "playwright-core";
import { ok, ROOT, statusOf } from "../../services/auth/secure-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { RESOURCE, TestProvider } from "../../support/oidc-provider.ts";
import { Dashboard } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";
import { addNote, serveNotesPage } from "./notes-page.ts";

const startNode = ({ flags }: TestProvider) => Dashboard.start({ flags: ["--auth", "required", "--auth-bootstrap-token", ROOT, ...flags] });

async function signIn(page: Page, url: URL, user: string): Promise<Page> {
  await page.goto(url.href, { waitUntil: "commit" });
  await page.getByLabel("User").fill(user);
  await page.getByRole("button", { name: "Allow" }).click();
  return page;
}

describeInBrowser("the documented page with a user's own streams", () => {
  test(
    "keeps each user's notes apart, and goes on after an access token has expired",
    async () => {
      await using provider = await TestProvider.start();
      provider.accessTokenSeconds = 3;
      await using node = await startNode(provider);
      await using site = await serveNotesPage(node, provider);
      provider.allowRedirectTo(site.url.href);

      const tokenRequestCount = () => provider.requests.filter((path) => path === "/token").length;
      const enter = async (user: string): Promise<Page> => {
        const page = await (await node.newContext()).newPage();
        // The token of the first sign-in expires soon. The next must last, however slow the machine is.
        await page.route(`${provider.issuer}/token`, (route) => {
          if (tokenRequestCount() >= 1) provider.accessTokenSeconds = 3600;
          return route.continue();
        });
        return signIn(page, site.url, user);
      };

      const first = await enter("1");
      expect(await addNote(first, "tea")).toEqual(["tea"]);
      await eventually("the page renews its token", async () => tokenRequestCount() > 1, TEST_MS_MAX);
      expect(await addNote(first, "jam")).toEqual(["tea", "jam"]);
      expect(first.url()).toBe(site.url.href);
      expect(await addNote(await enter("auth0|12"), "milk")).toEqual(["milk"]);

      const notes = `${node.picoUrl}/users/1/notes`;
      expect(await statusOf(await provider.accessToken("auth0|12", { ttlSeconds: 600 }), notes)).toBe(403);
      const subject = { headers: [{ name: "pico-subject", value: "1" }] };
      expect(await ok(ROOT, notes)).toMatchObject([subject, subject]);
    },
    TEST_MS_MAX,
  );

  test(
    "uses the subject of the access token, with a provider that has the standard's rules",
    async () => {
      await using provider = await TestProvider.start({ hasDefaultRules: true });
      provider.accessTokenSeconds = 3600;
      // As with Okta, the ID token has the user's id, and the access token their login.
      provider.accessTokenSubjects.set("00u1", "user@example.com");
      await using node = await startNode(provider);
      const settings = { scope: "openid offline_access", prompt: "consent", resource: RESOURCE, extraTokenParams: { resource: RESOURCE } };
      await using site = await serveNotesPage(node, { issuer: provider.issuer, clientId: provider.clientId, settings });
      provider.allowRedirectTo(site.url.href);

      const page = await (await node.newContext()).newPage();
      // The node refuses the first token, so that the page has to renew it.
      const refusal = { status: 401, headers: { "access-control-allow-origin": "*" }, json: { error: "unauthenticated" } };
      await page.route("**/_sys/identity", (route) => route.fulfill(refusal), { times: 1 });
      await signIn(page, site.url, "00u1");
      expect(await addNote(page, "tea")).toEqual(["tea"]);
      expect(await ok(ROOT, `${node.picoUrl}/users/user@example.com/notes`)).toHaveLength(1);
      expect(provider.requests.filter((path) => path === "/token")).toHaveLength(2);
    },
    TEST_MS_MAX,
  );
});
