/**
 * The tokens of each provider that has a recipe, as its documentation or its source describes them. Only Dex's have been compared with real
 * ones. Words in capitals are the recipe's placeholders. The issuer, the times and the signature are those of the test's provider.
 */

export type Claims = Readonly<Record<string, unknown>>;

export interface TokenShape {
  /** The header `typ`, or null if there is none. */
  readonly type: string | null;
  /** What a user sends, without roles. */
  readonly claims: Claims & { readonly sub: string };
  readonly withRoles: (roles: readonly string[]) => Claims;
  /** Set if the claim has one role, instead of many. */
  readonly hasOneRole?: true;
  /** What an audit line calls the user. */
  readonly user: string | null;
  /** The ID token of the same sign-in. Null if that is what the user sends, or if there is none. */
  readonly idToken: Claims | null;
}

const ADDRESS = "user@example.com";
const UUID = "0b5f6c1e-8d0a-4a57-9c35-6f1d2e7a4b90";
const AUTH_TIME = 1_700_000_000;
/** `auth_time` is there from version 2.46 on. */
const DEX = { sub: "CgR1c2VyEgVsb2NhbA", aud: ["picomq", "dashboard"], azp: "dashboard", nonce: "n", at_hash: "h", auth_time: AUTH_TIME };
const AUTHENTIK = {
  sub: "9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08",
  aud: "CLIENT_ID",
  auth_time: AUTH_TIME,
  acr: "goauthentik.io/providers/oauth2/default",
  nonce: "n",
  preferred_username: "login",
};
const ENTRA = { sub: "q7ZrT1x-0sVb_4Lk", aud: "APP_ID", oid: UUID, name: "Display Name", preferred_username: ADDRESS, ver: "2.0" };
const ZITADEL = { sub: "379486258717560197", aud: ["CLIENT_ID", "PROJECT_ID"], client_id: "CLIENT_ID" };

const zitadelRoles = (roles: readonly string[]) => Object.fromEntries(roles.map((role) => [role, { "201982826478953724": "example.com" }]));

export const TOKEN_SHAPES: Readonly<Record<string, TokenShape>> = {
  Auth0: {
    type: "JWT",
    claims: {
      sub: "auth0|5f7c8ec7",
      aud: ["https://pico.example.com", "https://TENANT.auth0.com/userinfo"],
      azp: "CLIENT_ID",
      email: ADDRESS,
    },
    withRoles: (roles) => ({ "https://example.com/roles": roles }),
    user: ADDRESS,
    idToken: { aud: "CLIENT_ID", nonce: "n" },
  },
  Authentik: {
    type: "JWT",
    claims: { ...AUTHENTIK, azp: "CLIENT_ID", uid: "u" },
    withRoles: (groups) => ({ groups }),
    user: "login",
    idToken: AUTHENTIK,
  },
  Clerk: {
    type: "JWT",
    claims: {
      sub: "user_2abc",
      aud: "picomq",
      azp: "https://app.example.com",
      v: 2,
      o: { id: "org_1", rol: "admin" },
      roles: null,
      email: ADDRESS,
    },
    withRoles: (roles) => ({ roles }),
    user: ADDRESS,
    idToken: null,
  },
  Cognito: {
    type: null,
    claims: {
      sub: UUID,
      aud: "https://pico.example.com",
      client_id: "CLIENT_ID",
      token_use: "access",
      auth_time: AUTH_TIME,
      username: "login",
    },
    withRoles: (roles) => ({ "cognito:groups": roles }),
    user: "login",
    idToken: { aud: "CLIENT_ID", token_use: "id", at_hash: "h", auth_time: AUTH_TIME },
  },
  Dex: {
    type: null,
    claims: { ...DEX, email: ADDRESS, email_verified: true },
    withRoles: (groups) => ({ groups }),
    user: ADDRESS,
    idToken: { ...DEX, c_hash: "h" },
  },
  Entra: {
    type: "JWT",
    claims: { ...ENTRA, azp: "APP_ID", scp: "access" },
    withRoles: (roles) => ({ roles }),
    user: ADDRESS,
    idToken: ENTRA,
  },
  Google: {
    type: "JWT",
    claims: { sub: "110169484474386276334", aud: "CLIENT_ID", azp: "CLIENT_ID", at_hash: "h", email: ADDRESS, email_verified: true },
    withRoles: (roles) => ({ hd: roles.at(-1) }),
    hasOneRole: true,
    user: ADDRESS,
    idToken: null,
  },
  Keycloak: {
    type: "JWT",
    claims: {
      sub: `f:${UUID}:login`,
      aud: ["picomq", "account"],
      typ: "Bearer",
      azp: "dashboard",
      preferred_username: "login",
      email: ADDRESS,
    },
    withRoles: (roles) => ({ realm_access: { roles } }),
    user: "login",
    idToken: { aud: ["dashboard", "picomq"], typ: "ID", azp: "dashboard" },
  },
  Okta: {
    type: null,
    claims: {
      sub: "first.o'last+tag@example.com",
      aud: "api://picomq",
      cid: "CLIENT_ID",
      uid: "00u1",
      scp: ["openid"],
      auth_time: AUTH_TIME,
    },
    withRoles: (groups) => ({ groups }),
    user: null,
    idToken: { sub: "00u1", aud: "CLIENT_ID", at_hash: "h", auth_time: AUTH_TIME },
  },
  Supabase: {
    type: "JWT",
    claims: { sub: UUID, aud: "authenticated", role: "authenticated", email: ADDRESS, phone: "", user_metadata: { roles: ["support"] } },
    withRoles: (roles) => ({ app_metadata: { provider: "email", roles } }),
    user: ADDRESS,
    idToken: null,
  },
  Zitadel: {
    type: "JWT",
    claims: { ...ZITADEL, jti: "V2_1" },
    withRoles: (roles) => ({ "urn:zitadel:iam:org:project:PROJECT_ID:roles": zitadelRoles(roles) }),
    user: null,
    idToken: { ...ZITADEL, azp: "CLIENT_ID", at_hash: "h", auth_time: AUTH_TIME, amr: ["pwd"] },
  },
};
