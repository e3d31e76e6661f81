/** What `--secure` adds to a protocol suite: TLS on every listener, and a bearer token on every request. */
import { formatToken, generateToken } from "../../src/domain/auth/token-format.ts";
import { systemRandom } from "../../src/lib/random.ts";
import { TestAuthority } from "./certificates.ts";

/** What a client needs to reach a secure node. */
export interface Credentials {
  /** The root certificate in PEM. */
  readonly ca: string;
  /** The value of the `Authorization` header. */
  readonly authorization: string;
}

export class Security implements Credentials {
  readonly #authority = new TestAuthority();
  readonly #token = formatToken(generateToken("suite", systemRandom));
  readonly certificate = this.#authority.issue();
  readonly ca = this.#authority.root;
  readonly caPath = this.#authority.rootPath;
  readonly authorization = `Bearer ${this.#token}`;
  /** The flags of each node. */
  readonly flags: readonly string[] = [...this.certificate.flags, "--auth", "required", "--auth-bootstrap-token", this.#token];

  [Symbol.dispose](): void {
    this.#authority[Symbol.dispose]();
  }
}

/** Returns null unless `args` contain `--secure`. */
export function securityToTest(args: readonly string[]): Security | null {
  return args.includes("--secure") ? new Security() : null;
}

/** Like `fetch`, with the credentials if there are any. */
export function fetchWith(
  credentials: Credentials | null,
  url: string,
  init: RequestInit & { readonly headers?: Readonly<Record<string, string>> } = {},
): Promise<Response> {
  if (credentials === null) return fetch(url, init);
  return fetch(url, { ...init, headers: { authorization: credentials.authorization, ...init.headers }, tls: { ca: credentials.ca } });
}
