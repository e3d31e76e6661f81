/** Serves the dashboard at `/` and the API explorer at `/docs`. */

import type { Exchange, ResponseHeaders } from "../../../api/http/server/exchange.ts";
import type { Body } from "../../../api/http/server/response.ts";
import type { EmbeddedAsset } from "../../../io/storage/file/embedded-assets.ts";
import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import type { DashboardSignIn } from "../../../services/auth/oidc/dashboard-sign-in.ts";
import { contentSecurityPolicy } from "./content-security-policy.ts";
import { adminResponse, methodNotAllowedResponse } from "./responses.ts";

const CONTENT_TYPES: Readonly<Record<string, string>> = {
  html: "text/html; charset=utf-8",
  js: "text/javascript; charset=utf-8",
  css: "text/css; charset=utf-8",
  svg: "image/svg+xml",
  json: "application/json",
  map: "application/json",
};

const DASHBOARD_PATHS: readonly string[] = ["/", "/index.html"];
/** The pages that renew a provider's token. */
const SIGNED_IN_PATHS: readonly string[] = [...DASHBOARD_PATHS, ...pathsOf("docs/index.html")];

const SECURITY_HEADERS: ResponseHeaders = {
  "referrer-policy": "no-referrer",
  "cross-origin-opener-policy": "same-origin",
};

const FALLBACK_PAGE =
  '<!doctype html><html lang="en"><meta charset="utf-8"><title>PicoMQ</title><p>This PicoMQ was built without its dashboard. The API is at <a href="/admin/cluster">/admin/cluster</a>.';

interface Content {
  readonly body: Body;
  readonly etag: string;
}

interface StaticFile {
  readonly contentType: string;
  readonly cacheControl: string;
  readonly load: () => Promise<Content>;
  /** Cached after the first request; the shipped files are small. */
  content: Content | null;
}

export class StaticFiles {
  readonly #files = new Map<string, StaticFile>();

  constructor(
    files: readonly EmbeddedAsset[],
    private readonly signIn: Pick<DashboardSignIn, "endpoints" | "refresh"> | null = null,
  ) {
    for (const file of files) for (const path of pathsOf(file.path)) this.#files.set(path, toStaticFile(file));
    if (!this.#files.has("/"))
      this.#files.set("/", toStaticFile({ path: "index.html", bytes: async () => new TextEncoder().encode(FALLBACK_PAGE) }));
  }

  has(rawPath: string): boolean {
    return this.#files.has(rawPath);
  }

  /** Returns null if there is no file at the path. */
  handle(exchange: Exchange): MaybePromise<Response> | null {
    const file = this.#files.get(exchange.rawPath);
    if (file === undefined) return null;
    if (exchange.method !== "GET" && exchange.method !== "HEAD") return methodNotAllowedResponse(exchange, ["GET", "HEAD"]);
    const signIn = SIGNED_IN_PATHS.includes(exchange.rawPath) ? this.signIn : null;
    const respond = () => fileResponse(exchange, file, signIn?.endpoints ?? []);
    // The sign-in may have begun on another node. Only its last step waits for the provider, so pasting a token never does.
    const needsEndpoint = signIn?.endpoints.length === 0 && new URLSearchParams(exchange.rawQuery).has("code");
    return needsEndpoint ? signIn.refresh().then(respond) : respond();
  }
}

function fileResponse(exchange: Exchange, file: StaticFile, providerEndpoints: readonly string[]): MaybePromise<Response> {
  if (file.content !== null) return contentResponse(exchange, file, file.content, providerEndpoints);
  return file.load().then((content) => {
    file.content = content;
    return contentResponse(exchange, file, content, providerEndpoints);
  });
}

/** `docs/index.html` is served at `/docs`, `/docs/` and its own path. */
function pathsOf(path: string): readonly string[] {
  if (path === "index.html") return DASHBOARD_PATHS;
  if (!path.endsWith("/index.html")) return [`/${path}`];
  const directory = `/${path.slice(0, -"/index.html".length)}`;
  return [directory, `${directory}/`, `/${path}`];
}

function toStaticFile(file: EmbeddedAsset): StaticFile {
  const extension = file.path.slice(file.path.lastIndexOf(".") + 1);
  return {
    contentType: CONTENT_TYPES[extension] ?? "application/octet-stream",
    // Names under `assets/` change with the content. Browsers must revalidate all other files, and get 304 if they are unchanged.
    cacheControl: file.path.startsWith("assets/") ? "public, max-age=31536000, immutable" : "no-cache",
    load: async () => {
      const bytes = await file.bytes();
      const hash = new Bun.CryptoHasher("sha256").update(bytes).digest("base64url");
      return { body: new Blob([bytes]), etag: `"${hash.slice(0, 22)}"` };
    },
    content: null,
  };
}

function contentResponse(exchange: Exchange, file: StaticFile, { body, etag }: Content, providerEndpoints: readonly string[]): Response {
  const policy = contentSecurityPolicy(providerEndpoints);
  const headers: ResponseHeaders = { ...SECURITY_HEADERS, "content-security-policy": policy, "cache-control": file.cacheControl, etag };
  if (exchange.headers["if-none-match"] === etag) return adminResponse(exchange, 304, null, headers);
  return adminResponse(exchange, 200, body, { ...headers, "content-type": file.contentType });
}
