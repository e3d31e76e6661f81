import { expect, test } from "bun:test";
import { ROOT_SCOPE } from "../../../src/lib/auth/scope.ts";
import { PayloadCluster } from "../payloads/payload-cluster.ts";

test("no token is issued while a node runs a version that cannot read it", async () => {
  await using cluster = new PayloadCluster();
  const { core } = await cluster.start(1);
  await cluster.start(2, 5);
  await expect(core.tokens.issue(null, "a", ROOT_SCOPE)).rejects.toThrow("tokens cannot be used yet: node 2 runs an older version");
  expect(core.metadata.view.tokenCount).toBe(0);
});
