/** One loopback server that stands in for STS, SSO, and the container and instance endpoints. */
import { createHash } from "node:crypto";
import { join } from "node:path";

export const CREDENTIAL_SOURCES = ["web identity", "assumed role", "SSO", "process", "container", "instance"] as const;
export type CredentialSource = (typeof CREDENTIAL_SOURCES)[number];
export type CredentialFault = "silence" | { readonly status: number; readonly code?: string };

const ROLE = "arn:aws:iam::123456789012:role/pico";
const SSO_URL = "https://sso.invalid/start";

export class FakeCredentials {
  /** Each request for credentials consumes the first one. */
  readonly faults: CredentialFault[] = [];
  /** Requests for credentials. The key ids are `KEY1`, `KEY2` and so on, by request. */
  requests = 0;
  /** Imitates an instance that requires a token, whose response does not reach the container. */
  isBeyondHopLimit = false;
  readonly #server = Bun.serve({ hostname: "127.0.0.1", port: 0, fetch: (request) => this.#respond(request) });

  get origin(): string {
    return this.#server.url.origin;
  }

  /** Writes the source's files to `folder`, and returns variables that point every provider at this server. */
  async environment(source: CredentialSource | "none", folder: string): Promise<Record<string, string>> {
    const { origin } = this;
    const fetchScript = `const r = await fetch('${origin}/process'); console.log(await r.text()); process.exit(r.ok ? 0 : 1)`;
    const profiles: Partial<Record<typeof source, string>> = {
      "assumed role": `role_arn = ${ROLE}\nsource_profile = base\n[profile base]\naws_access_key_id = BASE\naws_secret_access_key = secret`,
      SSO: `sso_start_url = ${SSO_URL}\nsso_region = us-east-1\nsso_account_id = 123456789012\nsso_role_name = pico`,
      process: `credential_process = "${process.execPath}" "${join(folder, "process.js")}" secret-argument`,
    };
    const variables: Partial<Record<typeof source, Record<string, string>>> = {
      "web identity": { AWS_WEB_IDENTITY_TOKEN_FILE: join(folder, "token"), AWS_ROLE_ARN: ROLE },
      container: { AWS_CONTAINER_CREDENTIALS_FULL_URI: `${origin}/container` },
      instance: { AWS_EC2_METADATA_DISABLED: "false" },
    };
    const ssoToken = JSON.stringify({ accessToken: "secret-token", expiresAt: "2999-01-01T00:00:00Z" });
    await Bun.write(join(folder, `.aws/sso/cache/${createHash("sha1").update(SSO_URL).digest("hex")}.json`), ssoToken);
    await Bun.write(join(folder, "config"), `[default]\n${profiles[source] ?? ""}\n`);
    await Bun.write(join(folder, "token"), "secret-token");
    await Bun.write(join(folder, "process.js"), fetchScript);
    return {
      HOME: folder,
      AWS_REGION: "us-east-1",
      AWS_CONFIG_FILE: join(folder, "config"),
      AWS_SHARED_CREDENTIALS_FILE: join(folder, "no-credentials"),
      AWS_ENDPOINT_URL: origin,
      AWS_EC2_METADATA_SERVICE_ENDPOINT: origin,
      AWS_EC2_METADATA_DISABLED: "true",
      ...variables[source],
    };
  }

  stop(): void {
    void this.#server.stop(true);
  }

  async #respond(request: Request): Promise<Response> {
    const { pathname } = new URL(request.url);
    const action = new URLSearchParams(await request.text()).get("Action");
    if (this.isBeyondHopLimit) return request.method === "PUT" ? new Promise(() => {}) : new Response(null, { status: 401 });
    if (pathname === "/latest/api/token") return new Response("token");
    if (pathname.endsWith("/security-credentials/")) return new Response("pico");
    const id = `KEY${++this.requests}`;
    const fault = this.faults.shift();
    if (fault === "silence") return new Promise(() => {});
    if (fault !== undefined) {
      const { status, code = "Failure" } = fault;
      if (action === null) return Response.json({ message: "rejected" }, { status, headers: { "x-amzn-errortype": code } });
      return new Response(`<ErrorResponse><Error><Code>${code}</Code><Message>rejected</Message></Error></ErrorResponse>`, { status });
    }
    const expiry = new Date(Date.now() + 3_600_000);
    if (pathname === "/federation/credentials") {
      return Response.json({ roleCredentials: { accessKeyId: id, secretAccessKey: "s", sessionToken: "t", expiration: expiry.getTime() } });
    }
    const fields = { AccessKeyId: id, SecretAccessKey: "s", SessionToken: "t", Expiration: expiry.toISOString() };
    if (action === null) return Response.json({ ...fields, Token: "t", Version: 1 });
    const xml = Object.entries(fields).map(([name, value]) => `<${name}>${value}</${name}>`);
    return new Response(
      `<${action}Response><${action}Result><Credentials>${xml.join("")}</Credentials></${action}Result></${action}Response>`,
    );
  }
}
