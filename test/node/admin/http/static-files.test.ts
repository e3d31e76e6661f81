import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { HttpListener } from "../../../../src/api/http/server/listener.ts";
import { type EmbeddedAsset, findEmbeddedAssets } from "../../../../src/io/storage/file/embedded-assets.ts";
import { openAdmin } from "../../../support/admin-listener.ts";

const POLICY =
  "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; font-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";
const directory = join(import.meta.dir, "../../../../public");
function shipped(path: string, text: string): EmbeddedAsset {
  return { path, bytes: async () => new TextEncoder().encode(text) };
}

describe("the shipped files", () => {
  let listener: HttpListener;
  let address: string;
  beforeAll(() => {
    ({ listener, address } = openAdmin({ files: findEmbeddedAssets() }));
  });
  afterAll(() => listener.stop(0));

  test("every file under public/ is served unchanged", async () => {
    const paths = readdirSync(directory, { recursive: true, withFileTypes: true }).flatMap((entry) =>
      entry.isFile() ? [join(entry.parentPath, entry.name).slice(directory.length + 1)] : [],
    );
    expect(paths).toContain("index.html");
    for (const path of paths) {
      const response = await fetch(`${address}/${path}`);
      expect({ path, status: response.status }).toEqual({ path, status: 200 });
      expect(Buffer.from(await response.arrayBuffer()).equals(readFileSync(join(directory, path)))).toBe(true);
    }
  });

  test("the explorer and everything it loads are served by this listener", async () => {
    const page = await (await fetch(`${address}/docs`)).text();
    const loaded = [...page.matchAll(/(?:src|href)="([^"#][^"]*)"/g)].map(([, target = ""]) => target);
    expect(loaded).toContain("/docs/swagger-ui-bundle.js");
    for (const target of loaded) {
      expect(target).toStartWith("/");
      expect((await fetch(address + target)).status).toBe(200);
    }
    for (const licence of ["LICENSE", "NOTICE", "swagger-ui-bundle.js.LICENSE.txt"]) {
      const response = await fetch(`${address}/docs/${licence}`);
      expect(response.status).toBe(200);
      expect((await response.text()).length).toBeGreaterThan(0);
    }
  });

  test("a cross-site link can open the pages in a tab, but nothing else", async () => {
    const statusOf = async (path: string, mode: string, dest: string, method = "GET") => {
      const headers = { "sec-fetch-site": "cross-site", "sec-fetch-mode": mode, "sec-fetch-dest": dest };
      return (await fetch(address + path, { method, headers })).status;
    };
    for (const path of ["/", "/docs"]) expect(await statusOf(path, "navigate", "document")).toBe(200);
    for (const path of ["/health", "/admin/cluster", "/pico/", "/openapi.json", "/nothing"]) {
      expect({ path, status: await statusOf(path, "navigate", "document") }).toEqual({ path, status: 403 });
    }
    expect(await statusOf("/", "navigate", "iframe")).toBe(403);
    expect(await statusOf("/app/main.js", "no-cors", "script")).toBe(403);
    expect(await statusOf("/", "navigate", "document", "POST")).toBe(403);
  });

  test("the dashboard is served at / with security headers that block injected scripts", async () => {
    const response = await fetch(`${address}/`);
    expect(response.headers.get("content-type")).toBe("text/html; charset=utf-8");
    expect(response.headers.get("content-security-policy")).toBe(POLICY);
    expect(response.headers.get("x-content-type-options")).toBe("nosniff");
    expect(response.headers.get("referrer-policy")).toBe("no-referrer");
    expect(response.headers.get("cross-origin-opener-policy")).toBe("same-origin");
    expect(response.headers.get("cross-origin-resource-policy")).toBe("same-origin");
    expect(await response.text()).toBe(readFileSync(join(directory, "index.html"), "utf8"));
  });
});

describe("static files", () => {
  let listener: HttpListener;
  let address: string;
  beforeAll(() => {
    ({ listener, address } = openAdmin({
      files: [
        shipped("index.html", "<p>page"),
        shipped("docs/index.html", "<p>docs"),
        shipped("app.js", "1"),
        shipped("style.css", "a{}"),
        shipped("icon.svg", "<svg/>"),
        shipped("data.json", "{}"),
        shipped("app.js.map", "{}"),
        shipped("font.woff2", "w"),
        shipped("assets/chart-5f2a.js", "2"),
      ],
    }));
  });
  afterAll(() => listener.stop(0));

  test.each([
    ["/app.js", "text/javascript; charset=utf-8"],
    ["/style.css", "text/css; charset=utf-8"],
    ["/icon.svg", "image/svg+xml"],
    ["/data.json", "application/json"],
    ["/app.js.map", "application/json"],
    ["/font.woff2", "application/octet-stream"],
    ["/docs", "text/html; charset=utf-8"],
    ["/docs/", "text/html; charset=utf-8"],
    ["/docs/index.html", "text/html; charset=utf-8"],
  ])("%s is served as %s and must be revalidated", async (path, contentType) => {
    const response = await fetch(address + path);
    expect(response.status).toBe(200);
    expect(response.headers.get("content-type")).toBe(contentType);
    expect(response.headers.get("cache-control")).toBe("no-cache");
    expect(response.headers.get("content-security-policy")).toBe(POLICY);
  });

  test("a matching ETag returns 304 without a body, and different contents have different ETags", async () => {
    const etags: string[] = [];
    for (const path of ["/app.js", "/style.css"]) {
      const etag = (await fetch(address + path)).headers.get("etag") ?? "";
      etags.push(etag);
      const again = await fetch(address + path, { headers: { "if-none-match": etag } });
      expect(again.status).toBe(304);
      expect(again.headers.get("etag")).toBe(etag);
      expect(await again.text()).toBe("");
    }
    expect(new Set(etags).size).toBe(2);
    expect((await fetch(`${address}/app.js`, { headers: { "if-none-match": '"other"' } })).status).toBe(200);
  });

  test("files under assets/ are cached as immutable", async () => {
    const response = await fetch(`${address}/assets/chart-5f2a.js`);
    expect(response.headers.get("cache-control")).toBe("public, max-age=31536000, immutable");
  });

  test("HEAD returns the headers of GET, including the length, and no body", async () => {
    const response = await fetch(`${address}/style.css`, { method: "HEAD" });
    expect(response.status).toBe(200);
    expect(response.headers.get("content-length")).toBe("3");
    expect(response.headers.get("content-type")).toBe("text/css; charset=utf-8");
    expect(await response.text()).toBe("");
  });

  test("POST returns 405 with Allow", async () => {
    const response = await fetch(`${address}/app.js`, { method: "POST", body: "x" });
    expect(response.status).toBe(405);
    expect(response.headers.get("allow")).toBe("GET, HEAD, OPTIONS");
  });

  test("a missing file returns a JSON 404 that names the path", async () => {
    for (const path of ["/missing.js", "/assets", "/docs/missing", "/%2e%2e/package.json", "/app.js/"]) {
      const response = await fetch(address + path);
      expect(response.status).toBe(404);
      expect(response.headers.get("content-type")).toBe("application/json");
      expect(await response.json()).toEqual({ error: expect.stringContaining("there is nothing at /") });
    }
  });
});

test("a build without the dashboard serves a fallback page at /", async () => {
  const { listener, address } = openAdmin();
  const response = await fetch(`${address}/`);
  expect(response.status).toBe(200);
  expect(response.headers.get("content-type")).toBe("text/html; charset=utf-8");
  expect(await response.text()).toContain("PicoMQ");
  await listener.stop(0);
});
