import { expect, test } from "bun:test";
import { dropBody, type Exchange, openExchange } from "../../../src/api/http/server/exchange.ts";
import { RequestBodies } from "../../../src/api/http/server/request-body.ts";
import { ROOT_SCOPE, type Scope } from "../../../src/domain/auth/scope.ts";
import { AMPLE_BUDGETS } from "../../../src/domain/memory/memory-budgets.ts";
import { ResponseBudget } from "../../../src/domain/memory/response-budget.ts";
import { FairShares } from "../../../src/lib/fair-shares.ts";
import { MIB } from "../../../src/lib/units.ts";
import type { TokenEntry } from "../../../src/metadata/state/entries.ts";
import type { Account, Traffic } from "../../../src/services/auth/account.ts";
import { Accounts } from "../../../src/services/auth/accounts.ts";
import { Grant } from "../../../src/services/auth/grant.ts";
import { ManualClock } from "../../support/manual-clock.ts";

function tokenOf(id: string, scope: Partial<Scope> = {}): TokenEntry {
  return { id, verifier: "", issuedBy: "", createdAtMs: 0, scope: { ...ROOT_SCOPE, ...scope } };
}

function start(tokens: readonly TokenEntry[] = []) {
  const clock = new ManualClock();
  return { clock, accounts: new Accounts(clock, () => tokens) };
}

/** Returns how many of `count` requests are admitted. */
function admitted(account: Account, count: number, traffic: Traffic = "other"): number {
  const before = account.usage.requests;
  for (let index = 0; index < count; index++) {
    try {
      account.admit(traffic);
      account.close();
    } catch (error) {
      expect(error).toMatchObject({ code: "rate_limited" });
    }
  }
  return account.usage.requests - before;
}

test("a token gets its rate however often it asks, and saves up one second at most", async () => {
  const { clock, accounts } = start();
  const account = accounts.ofStored(tokenOf("a", { limits: { requestsPerSec: 10 } }));
  expect(admitted(account, 100)).toBe(10);
  await clock.advance(500);
  expect(admitted(account, 100)).toBe(5);
  await clock.advance(60_000);
  expect(admitted(account, 100)).toBe(10);
  expect([account.usage.limitedRequests, accounts.limitedCounts.requestsPerSec]).toEqual([275, 275]);
});

test("an append above the limit passes, and only further appends wait until it is paid for", async () => {
  const { clock, accounts } = start();
  const account = accounts.ofStored(tokenOf("a", { limits: { appendBytesPerSec: 1000 } }));
  expect(account.charge("append", 5500)).toBe(4500);
  expect(() => account.admit("append")).toThrow("has reached its limit appendBytesPerSec of 1000 on this node; try again in 5 s");
  expect([admitted(account, 1, "read"), admitted(account, 1, "other")]).toEqual([1, 1]);
  await clock.advance(4499);
  expect(admitted(account, 1, "append")).toBe(0);
  await clock.advance(1);
  expect(admitted(account, 1, "append")).toBe(1);
});

test("a payload delays the next reservation, but not the append of its ticket", () => {
  const account = start().accounts.ofStored(tokenOf("a", { limits: { appendBytesPerSec: 1000, payloadBytesMax: 50_000 } }));
  expect(() => account.reservePayload(50_001)).toThrow("payloadBytesMax is 50000");
  account.reservePayload(50_000);
  expect(admitted(account, 1, "append")).toBe(1);
  expect(() => account.reservePayload(1)).toThrow("try again in 49 s");
});

test("a signed token that floods uses only its own limit of its signer's, and its subject keeps the account", () => {
  const { accounts } = start();
  const signer = tokenOf("a", { limits: { requestsPerSec: 10 } });
  const signed = (subject: string) => accounts.ofSigned(signer, subject, { requestsPerSec: 4 });
  expect(["x", "x", "y", "z"].map((subject) => admitted(signed(subject), 100))).toEqual([4, 0, 4, 2]);
  expect(accounts.usageOf(signer)?.requests).toBe(10);
});

test("the account of a revoked issuer outlasts the sweep of unused accounts", () => {
  const limits = { requestsPerSec: 3 };
  const [first, second] = ["a/1", "a/2"].map((id) => tokenOf(id, { limits, limitedIssuers: [{ id: "a", limits }] })) as [
    TokenEntry,
    TokenEntry,
  ];
  const { accounts } = start([first, second]);
  expect(admitted(accounts.ofStored(first), 2)).toBe(2);
  for (let index = 0; index < 2000; index++) accounts.ofStored(tokenOf(`revoked-${index}`));
  expect([accounts.usageOf(tokenOf("revoked-0")), admitted(accounts.ofStored(second), 5)]).toEqual([null, 1]);
});

test("holders that take all they can leave room for another", () => {
  const { accounts } = start();
  const shares = new FairShares();
  let free = 1000;
  const fill = (account: Account) => {
    const before = free;
    for (; free > 0 && shares.allows(account, 1, free); free--) shares.add(account, 1);
    return before - free;
  };
  const signed = (subject: string) => accounts.ofSigned(tokenOf("a"), subject, undefined);
  expect([signed("x"), signed("y"), accounts.ofStored(tokenOf("b")), accounts.ofStored(tokenOf("c"))].map(fill)).toEqual([
    500, 250, 187, 47,
  ]);
});

// The signature of an SQS request covers its body, so the token is known only afterwards.
test.each(["before", "after"])("a token without limits, known %s the body, cannot fill the budget for request bodies", async (when) => {
  const { accounts } = start();
  const bodies = new RequestBodies(MIB, { bytesInFlightMax: 8 * MIB });
  const source = { nowMs: () => 0, token: () => null, watch: () => () => {} };
  const held: Exchange[] = [];
  const read = async (id: string) => {
    const exchange = openExchange(new Request("http://localhost/a", { method: "POST", body: new Uint8Array(MIB) }), null);
    const grant = new Grant(source, "stored", null, ROOT_SCOPE, accounts.ofStored(tokenOf(id)));
    held.push(exchange);
    exchange.grant = when === "before" ? grant : null;
    await bodies.read(exchange);
    exchange.grant = grant;
    if (when === "after") bodies.assignToGrant(exchange);
  };
  for (let round = 0; round < 2; round++) {
    for (let count = 0; count < 6; count++) await read("a");
    await expect(read("a")).rejects.toThrow("used up its share");
    await read("b");
    for (const exchange of held.splice(0)) dropBody(exchange);
    expect(bodies.bytesInFlight).toBe(0);
  }
});

test("a token without limits cannot fill the budget for large responses", () => {
  const { accounts } = start();
  const budget = new ResponseBudget({ pendingRequests: 10_000 }, { ...AMPLE_BUDGETS, largeResponsesBytes: 8 * MIB });
  const reserve = (id: string) => budget.heldBy(accounts.ofStored(tokenOf(id))).reserve(MIB);
  const releases = Array.from({ length: 6 }, () => reserve("a"));
  expect(() => reserve("a")).toThrow("used up its share");
  expect(reserve("b")).not.toBeNull();
  for (const release of releases) release?.();
  expect(reserve("a")).not.toBeNull();
});

test("reads of output have the rate of requests again, and use up neither that of the others nor their connections", () => {
  const account = start().accounts.ofStored(tokenOf("a", { limits: { requestsPerSec: 30, connections: 1 } }));
  account.admit("output");
  expect(account.mayWaitForOutput).toBe(true);
  for (let count = 1; count < 20; count++) account.admit("output");
  expect(account.mayWaitForOutput).toBe(false);
  expect(() => account.admit("output")).toThrow("connections");
  expect(admitted(account, 100)).toBe(30);
  for (let count = 0; count < 20; count++) account.close("output");
  for (let count = 0; count < 10; count++) account.admit("output");
  expect(() => account.admit("output")).toThrow("requestsPerSec");
});
