/** Gives a node the flags of each recipe, and sends it tokens in the shapes of that provider. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { FlagValues } from "../../../../src/cli/framework/flag-values.ts";
import { readOidcSettings } from "../../../../src/cli/server/serve-oidc.ts";
import { MemoryNode } from "../../../support/memory-node.ts";
import { TestProvider } from "../../../support/oidc-provider.ts";
import { RECIPE_NAMES, recipeFlags } from "../../../support/provider-recipes.ts";
import { AUTH, issue, ok } from "../secure-cluster.ts";
import { OWN_STREAMS, refusalOf } from "./support.ts";
import { type Claims, TOKEN_SHAPES } from "./token-shapes.ts";

const UNUSUAL_ROLES = ["Domain Users", "/staff/東京", "org:team", "CN=ops,OU=groups,DC=example", "__proto__", "r".repeat(300)];
const MANY_ROLES = Array.from({ length: 500 }, (_, index) => `department-${index}-of-the-company`);

let provider: TestProvider;
beforeAll(async () => {
  provider = await TestProvider.start();
  provider.accessTokenSeconds = 86_400;
});
afterAll(() => provider.stop());

test("every recipe has the shape of its tokens", () => {
  expect(Object.keys(TOKEN_SHAPES)).toEqual([...RECIPE_NAMES]);
});

describe.each(Object.entries(TOKEN_SHAPES))("with the recipe for %s", (name, shape) => {
  let node: MemoryNode;
  beforeAll(async () => {
    const variables = recipeFlags(name, provider.issuer)
      .entries()
      .map(([flag, value]) => [`PICO${flag.slice(1).replaceAll("-", "_").toUpperCase()}`, value]);
    const oidc = readOidcSettings(new FlagValues(new Map(), Object.fromEntries(variables)), true);
    node = await MemoryNode.start({ auth: { ...AUTH, oidc } });
    for (const id of ["oidc", "oidc/support"]) await issue(node, OWN_STREAMS, id);
  });
  afterAll(() => node[Symbol.asyncDispose]());

  const sign = (claims: Claims) => provider.sign(claims, { typ: shape.type ?? undefined });
  const identityOf = async (claims: Claims) => ok(await sign({ ...shape.claims, ...claims }), `${node.pico}/_sys/identity`);
  const refusalFor = async (claims: Claims) => refusalOf(await sign(claims), `${node.pico}/_sys/identity`);

  test("a user without a role gets their own prefix, and has a name", async () => {
    const { id, subject, user = null, scope } = await identityOf({});
    expect({ id, subject, user }).toEqual({ id: "oidc", subject: shape.claims.sub, user: shape.user });
    expect(scope.streams).toEqual([{ prefix: `/users/${shape.claims.sub}/` }]);
  });

  test("a role applies, also among unusual ones and among 500", async () => {
    for (const others of shape.hasOneRole ? [[]] : [[], UNUSUAL_ROLES, MANY_ROLES]) {
      expect(await identityOf(shape.withRoles([...others, "support"]))).toMatchObject({ id: "oidc/support" });
    }
  });

  test("a token for another audience, and a logout token, are refused", async () => {
    expect(await refusalFor({ ...shape.claims, aud: "other" })).toStartWith(`401 the token's claim aud is "other"`);
    const events = { "http://schemas.openid.net/event/backchannel-logout": {} };
    expect(await refusalFor({ sub: shape.claims.sub, aud: shape.claims.aud, sid: "s", events })).toStartWith(
      "401 the token's claim events",
    );
  });

  if (shape.idToken !== null) {
    test("the ID token is refused", async () => {
      expect(await refusalFor({ ...shape.idToken })).toMatch(/^401 the token('s claim aud is|.* an ID token)/);
    });
  }
});

test("Dex needs no second client, whatever the length of its user's id", async () => {
  const environment = { PICO_OIDC_ISSUER: provider.issuer, PICO_OIDC_AUDIENCE: "dashboard", PICO_OIDC_CLIENT_ID: "dashboard" };
  await using node = await MemoryNode.start({ auth: { ...AUTH, oidc: readOidcSettings(new FlagValues(new Map(), environment), true) } });
  await issue(node, OWN_STREAMS, "oidc");
  const url = `${node.pico}/_sys/identity`;
  const longSubject = Buffer.from([0x0a, 200, 1, ...Buffer.alloc(200, "u"), 0x12, 4, ...Buffer.from("ldap")]).toString("base64url");
  for (const sub of [TOKEN_SHAPES.Dex.claims.sub, longSubject]) {
    const claims = { sub, aud: "dashboard", at_hash: "h", auth_time: 1000 };
    expect(await ok(await provider.sign(claims), url)).toMatchObject({ subject: sub });
    expect(await refusalOf(await provider.sign({ ...claims, c_hash: "h" }), url)).toContain("claim c_hash");
    expect(await refusalOf(await provider.sign({ ...claims, sub: `${sub}AAAA` }), url)).toContain("claim at_hash");
  }
});
