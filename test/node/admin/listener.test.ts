import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import type { HttpListener } from "../../../src/api/http/server/listener.ts";
import type { AdminService } from "../../../src/node/admin/service/admin-service.ts";
import { openAdmin } from "../../support/admin-listener.ts";

const NOT_READY = {
  ready: false,
  serving: false,
  registered: false,
  appliedIndex: 0,
  nodeId: 1,
  phase: "starting",
  stalled: false,
  recovery: null,
};
const source: Partial<AdminService> = {
  ready: () => NOT_READY,
  cluster: () => {
    throw new Error("secret detail");
  },
  activity: () => {
    throw new Error("unexpected call");
  },
};

/** One request for each kind of response: path, method, status. */
const CASES = [
  ["/health", "GET", 200],
  ["/health", "HEAD", 200],
  ["/ready", "GET", 503],
  ["/nothing", "GET", 404],
  ["/ready", "POST", 405],
  ["/admin/cluster", "GET", 500],
  ["/ready", "OPTIONS", 204],
] as const;

describe("the admin listener", () => {
  let listener: HttpListener;
  let address: string;
  beforeAll(() => {
    ({ listener, address } = openAdmin({ source, corsOrigins: ["https://ops.example"] }));
  });
  afterAll(() => listener.stop(0));

  test.each(CASES)("%s %s returns %i, with CORS headers only for an allowed origin", async (path, method, status) => {
    for (const origin of ["https://ops.example", "http://localhost:3000"]) {
      const response = await fetch(address + path, { method, headers: { origin } });
      expect(response.status).toBe(status);
      expect(response.headers.get("access-control-allow-origin")).toBe(origin);
      expect(response.headers.get("vary")).toBe("Origin");
    }
    const plain = await fetch(address + path, { method });
    expect(plain.status).toBe(status);
    expect(plain.headers.get("access-control-allow-origin")).toBeNull();
    expect(await plain.text()).not.toContain("secret");
  });

  test("a disallowed origin gets no CORS header, and 403 for every method except OPTIONS", async () => {
    for (const [path, method] of CASES) {
      const response = await fetch(address + path, { method, headers: { origin: "https://evil.example" } });
      expect(response.status).toBe(method === "OPTIONS" ? 204 : 403);
      expect(response.headers.get("access-control-allow-origin")).toBeNull();
    }
  });

  test("the 403 for a disallowed origin suggests the admin listener's own flag", async () => {
    for (const path of ["/admin/cluster", "/pico/a"]) {
      const response = await fetch(address + path, { headers: { origin: "https://evil.example" } });
      expect(await response.text()).toContain("add it with --admin-cors-origin");
    }
  });
});
