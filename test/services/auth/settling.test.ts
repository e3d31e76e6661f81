import { expect, test } from "bun:test";
import { trafficOf } from "../../../src/api/sqs/actions/table.ts";
import { Account } from "../../../src/services/auth/account.ts";
import { ManualClock } from "../../support/manual-clock.ts";

test.each(["requestsPerSec", "connections"])("settling has its own allowance of 20 times the signer's %s", (limit) => {
  const deps = { clock: new ManualClock(), onLimited: () => {} };
  const account = new Account(deps, null, undefined, new Account(deps, "signer", { [limit]: 1 }, null));
  for (let count = 0; count < 10; count++) account.admit(trafficOf("DeleteMessage"));
  account.admit(trafficOf("ReceiveMessage"));
  expect(() => account.admit("other")).toThrow(limit);
  for (let count = 0; count < 10; count++) account.admit(trafficOf("ChangeMessageVisibilityBatch"));
  expect(() => account.admit("settle")).toThrow(limit);
  expect(account.usage).toMatchObject({ requests: 21, connections: 21, limitedRequests: 2 });
});
