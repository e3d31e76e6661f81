import { expect, test } from "bun:test";
import { ROOT_SCOPE } from "../../../src/domain/auth/scope.ts";
import { systemClock } from "../../../src/lib/clock.ts";
import { Authenticator } from "../../../src/services/auth/authenticator.ts";
import { Signer } from "../../../src/services/auth/signer.ts";
import { PayloadCluster } from "../payloads/payload-cluster.ts";

test("no token is issued while a node runs a version that cannot read it", async () => {
  await using cluster = new PayloadCluster();
  const { core } = await cluster.start(1);
  await cluster.start(2, 5);
  await expect(core.tokens.issue(null, "a", ROOT_SCOPE)).rejects.toThrow("tokens cannot be used yet: node 2 runs an older version");
  expect(core.metadata.view.tokenCount).toBe(0);
});

test("limits and subjects wait until no node would ignore them, and then keep such a node out", async () => {
  await using cluster = new PayloadCluster();
  const { core } = await cluster.start(1);
  const older = await cluster.start(2, 7);
  const { token } = await core.tokens.issue(null, "a", ROOT_SCOPE);
  const authenticator = new Authenticator({ clock: systemClock, metadata: core.metadata, secret: () => "secret" });
  const grant = await authenticator.authenticate(token, "pico");
  const request = { streams: [{ prefix: "/" }], ops: null, ttlMs: 1000, audience: "pico" } as const;
  const sign = (extra: object) => new Signer(authenticator, systemClock).sign(grant, { ...request, ...extra });
  const limits = { connections: 1 };
  const tooEarly = "limits and subjects of tokens cannot be used yet: node 2 runs an older version";
  await expect(core.tokens.issue(null, "b", { ...ROOT_SCOPE, limits })).rejects.toThrow(tooEarly);
  await expect(sign({ limits })).rejects.toThrow(tooEarly);
  await expect(sign({ subject: "a" })).rejects.toThrow(tooEarly);
  await sign({ limits: {} });
  await older.core.stop();
  await core.metadata.catchUp();
  await sign({ subject: "a" });
  await expect(cluster.start(3, 7)).rejects.toThrow(/version/);
});
