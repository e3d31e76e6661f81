/**
 * A real OpenID Connect provider, `oidc-provider` from npm, on loopback. Like Auth0, it issues a JWT only if the sign-in names the
 * audience. Like Keycloak, it gives a refresh token without `offline_access`. Each refresh token works once.
 * With `hasDefaultRules`, it has none of these habits, and follows the standards as the library does by default.
 */
import { generateKeyPairSync, randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { importJWK, type JWK, type JWTHeaderParameters, SignJWT } from "jose";
import Provider, { type Configuration, type ResourceServer } from "oidc-provider";

type Claims = Readonly<Record<string, unknown>>;

export interface AccessTokenOptions {
  /** Further claims, such as `{ groups: ["support"] }`. By default, those of the user in `users`. */
  readonly claims?: Claims;
  readonly audience?: string;
  readonly ttlSeconds?: number;
}

export const RESOURCE = "urn:picomq:test";
const DAY_SECONDS = 86_400;
/** The provider's own form loads fonts from the internet. */
const LOGIN_FORM = `<!doctype html><link rel="icon" href="data:,"><title>Provider</title><form action="" method="get">
  <label>User <input name="user"></label><button name="choice" value="allow">Allow</button><button name="choice" value="deny">Deny</button>`;

export class TestProvider implements AsyncDisposable {
  readonly audience = "picomq";
  readonly clientId = "dashboard";
  /** The claims in each user's access tokens, by subject. Any other name can sign in too, and gets no further claims. */
  readonly users = new Map<string, Claims>();
  /** The subject in a user's access tokens, if it differs from that in their ID tokens. */
  readonly accessTokenSubjects = new Map<string, string>();
  /** The path of each request so far. Discovery is `/.well-known/openid-configuration`, the keys `/jwks`, and tokens `/token`. */
  readonly requests: string[] = [];
  accessTokenSeconds = 300;
  accessTokenFormat: "jwt" | "opaque" = "jwt";
  givesRefreshTokens = true;
  /** While this is true, requests get no response. */
  isHanging = false;

  readonly #server = createServer((request, response) => void this.#serve(request, response));
  readonly #chosenClaims = new WeakMap<object, Claims>();
  readonly #redirectUris = ["http://127.0.0.1/unused"];
  #signingKey = generateKey();
  #earlierKeys: JWK[] = [];
  #port = 0;
  #built: Provider | null = null;

  private constructor(private readonly hasDefaultRules: boolean) {}

  static async start({ hasDefaultRules = false } = {}): Promise<TestProvider> {
    const provider = new TestProvider(hasDefaultRules);
    await provider.listen();
    return provider;
  }

  get issuer(): string {
    return `http://127.0.0.1:${this.#port}`;
  }

  /** The flags of a node that accepts this provider's tokens. It also needs `--auth required`. */
  get flags(): string[] {
    return ["--oidc-issuer", this.issuer, "--oidc-audience", this.audience];
  }

  /** Returns an access token that the provider has issued, as it does at the end of a sign-in. Its `typ` is `at+jwt`. */
  async accessToken(subject: string, { claims, audience, ttlSeconds }: AccessTokenOptions = {}): Promise<string> {
    const provider = this.#provider;
    const client = await provider.Client.find(this.clientId);
    if (client === undefined) throw new Error(`the provider has no client ${this.clientId}`);
    const resourceServer = new provider.ResourceServer(RESOURCE, this.#resourceServer(audience, ttlSeconds));
    const token = new provider.AccessToken({
      accountId: subject,
      client,
      grantId: randomUUID(),
      gty: "authorization_code",
      scope: "",
      resourceServer,
    });
    if (claims !== undefined) this.#chosenClaims.set(token, claims);
    return token.save();
  }

  /** Signs what the provider would not issue, with its current key. The claims replace a valid token's, and `undefined` removes one. */
  async sign(
    claims: Claims,
    header: { [Name in keyof JWTHeaderParameters]?: JWTHeaderParameters[Name] | undefined } = {},
  ): Promise<string> {
    const nowSeconds = Math.floor(Date.now() / 1000);
    const valid = { iss: this.issuer, aud: this.audience, sub: "user", iat: nowSeconds, exp: nowSeconds + this.accessTokenSeconds };
    const fullHeader = { alg: "RS256", typ: "JWT", kid: String(this.#signingKey.kid), ...header } as JWTHeaderParameters;
    return new SignJWT({ ...valid, ...claims }).setProtectedHeader(fullHeader).sign(await importJWK(this.#signingKey, fullHeader.alg));
  }

  /** Signs with a new key from now on. The earlier keys stay published unless `dropEarlier` is set. */
  rotateKeys({ dropEarlier = false } = {}): void {
    this.#earlierKeys = dropEarlier ? [] : [this.#signingKey, ...this.#earlierKeys];
    this.#signingKey = generateKey();
    this.#built = null;
  }

  /** Lists the public part of another private key, with which the caller signs. */
  publishKey(key: JWK): void {
    this.#earlierKeys.push(key);
    this.#built = null;
  }

  /** Registers a page that may sign in, and lets its origin call the token endpoint. */
  allowRedirectTo(uri: string): void {
    this.#redirectUris.push(uri);
    this.#built = null;
  }

  /** After `stop`, listens again on the same port, with the same keys. */
  async listen(): Promise<void> {
    await once(this.#server.listen(this.#port, "127.0.0.1"), "listening");
    this.#port = (this.#server.address() as AddressInfo).port;
  }

  /** Refuses connections until `listen`. `accessToken` and `sign` still work. */
  async stop(): Promise<void> {
    if (!this.#server.listening) return;
    const closed = once(this.#server, "close");
    this.#server.close();
    this.#server.closeAllConnections();
    await closed;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop();
  }

  /** A provider's keys and clients are fixed, so a change of them builds a new one. */
  get #provider(): Provider {
    this.#built ??= new Provider(this.issuer, this.#configuration());
    return this.#built;
  }

  #configuration(): Configuration {
    return {
      clients: [
        {
          client_id: this.clientId,
          token_endpoint_auth_method: "none",
          grant_types: ["authorization_code", "refresh_token"],
          redirect_uris: [...this.#redirectUris],
        },
      ],
      jwks: { keys: [this.#signingKey, ...this.#earlierKeys] },
      cookies: { keys: ["only for tests"] },
      extraParams: ["audience"],
      features: {
        devInteractions: { enabled: false },
        revocation: { enabled: true },
        resourceIndicators: {
          enabled: true,
          ...(!this.hasDefaultRules && {
            defaultResource: (context) => (context.oidc.params?.audience === this.audience ? RESOURCE : []),
            useGrantedResource: () => true,
          }),
          getResourceServerInfo: () => this.#resourceServer(),
        },
      },
      findAccount: (_, subject) => ({ accountId: subject, claims: () => ({ sub: subject }) }),
      extraTokenClaims: (_, token) => ({
        ...(this.#chosenClaims.get(token) ?? this.users.get("accountId" in token ? token.accountId : "")),
      }),
      ...(!this.hasDefaultRules && { issueRefreshToken: () => this.givesRefreshTokens, rotateRefreshToken: true }),
      formats: {
        customizers: {
          jwt: (_context, _token, jwt) => {
            const subject = String(jwt.payload.sub);
            jwt.payload.sub = this.accessTokenSubjects.get(subject) ?? subject;
            return jwt;
          },
        },
      },
      clientBasedCORS: (_, origin) => this.#redirectUris.some((uri) => new URL(uri).origin === origin),
      renderError(context, error) {
        context.body = error;
      },
      ttl: {
        AccessToken: (_, token) => token.resourceServer?.accessTokenTTL ?? this.accessTokenSeconds,
        Grant: DAY_SECONDS,
        IdToken: DAY_SECONDS,
        Interaction: DAY_SECONDS,
        RefreshToken: DAY_SECONDS,
        Session: DAY_SECONDS,
      },
    };
  }

  #resourceServer(audience: string = this.audience, accessTokenTTL = this.accessTokenSeconds): ResourceServer {
    return { scope: "", audience, accessTokenTTL, accessTokenFormat: this.accessTokenFormat };
  }

  async #serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { pathname, searchParams } = new URL(request.url ?? "/", this.issuer);
    this.requests.push(pathname);
    if (this.isHanging) return;
    if (!pathname.startsWith("/interaction/")) return this.#provider.callback()(request, response);
    if (searchParams.has("choice")) return this.#finishLogin(request, response, searchParams);
    response.writeHead(200, { "content-type": "text/html" }).end(LOGIN_FORM);
  }

  async #finishLogin(request: IncomingMessage, response: ServerResponse, form: URLSearchParams): Promise<void> {
    const provider = this.#provider;
    if (form.get("choice") === "deny") {
      return provider.interactionFinished(request, response, { error: "access_denied", error_description: "The user declined" });
    }
    const accountId = form.get("user") ?? "";
    const grant = new provider.Grant({ accountId, clientId: this.clientId });
    grant.addOIDCScope("openid offline_access");
    return provider.interactionFinished(request, response, { login: { accountId }, consent: { grantId: await grant.save() } });
  }
}

function generateKey(): JWK {
  const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
  return { ...privateKey.export({ format: "jwk" }), kid: randomUUID(), use: "sig" } as JWK;
}
