import { expect, test } from "bun:test";
import { ok, ROOT, startSecureCluster } from "../../../services/auth/secure-cluster.ts";

test("a redirect tells curl that nothing was appended, and is empty for other clients", async () => {
  await using cluster = await startSecureCluster();
  await ok(ROOT, `${cluster.forwarding.pico}/orders`, { method: "PUT" });
  for (const base of [cluster.redirecting.pico, cluster.redirecting.durableStreams]) {
    const append = async (agent: string) => {
      const headers = { authorization: `Bearer ${ROOT}`, "user-agent": agent, "content-type": "application/octet-stream" };
      const response = await fetch(`${base}/orders`, { method: "POST", headers, body: "order", redirect: "manual" });
      return [response.status, await response.text()];
    };
    expect(await append("curl/8.5.0")).toEqual([307, expect.stringContaining("run curl with -L")]);
    expect(await append("node")).toEqual([307, ""]);
  }
}, 60_000);
