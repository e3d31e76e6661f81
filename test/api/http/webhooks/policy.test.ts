/** The address rule as a pure function. Nothing here opens a connection. */
import { expect, test } from "bun:test";
import { hostOf, WebhookPolicy } from "../../../../src/api/http/webhooks/policy.ts";

const exposed = new WebhookPolicy([], false);
const NAMED = new URL("https://worker.example/hook");

test.each([
  ...["0.0.0.0", "10.1.2.3", "100.100.100.200", "127.0.0.1", "169.254.169.254", "172.31.255.255", "192.168.0.1", "224.0.0.1"],
  ...[
    "255.255.255.255",
    "::",
    "::1",
    "::ffff:10.0.0.1",
    "::ffff:7f00:1",
    "64:ff9b::a00:1",
    "2002:a00:1::",
    "fd00:ec2::254",
    "fe80::1%eth0",
  ],
])("a name that resolves to %s is rejected", (address) => {
  expect(exposed.findProblem(NAMED, address)).toBe(
    "worker.example is not a public address; to allow it, start the server with --webhook-allow worker.example",
  );
});

test.each(["1.1.1.1", "172.32.0.1", "223.255.255.254", "2606:4700::1"])("the public address %s is allowed over HTTPS only", (address) => {
  expect(exposed.findProblem(NAMED, address)).toBeNull();
  expect(exposed.findProblem(new URL("http://worker.example"), address)).toContain("must use https");
});

test.each(["https://2130706433", "https://0x7f.1", "https://[::ffff:127.0.0.1]", "https://public.example@127.1"])(
  "%s is loopback in disguise",
  (text) => {
    const url = new URL(text);
    expect(exposed.findProblem(url, hostOf(url))).toContain("is not a public address");
  },
);

test("a node on loopback may call loopback, and no other private address", () => {
  const local = new WebhookPolicy([], true);
  const url = new URL("http://localhost:3000");
  expect(["127.0.0.1", "::1", "10.0.0.1", "0.0.0.0"].filter((address) => local.findProblem(url, address) === null)).toEqual([
    "127.0.0.1",
    "::1",
  ]);
});

test("the operator's names and ranges are allowed, also over HTTP", () => {
  const policy = new WebhookPolicy(["worker.internal", "10.1.0.0/16", "fd00::5"], false);
  expect(policy.findProblem(new URL("http://worker.internal:8080"), "192.168.1.1")).toBeNull();
  const addresses = ["10.1.9.9", "fd00::5", "10.2.0.1", "fd00::6", "192.168.1.1"];
  expect(addresses.filter((address) => policy.findProblem(new URL("http://other.internal"), address) === null)).toEqual([
    "10.1.9.9",
    "fd00::5",
  ]);
});
