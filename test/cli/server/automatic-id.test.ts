/** The settings of `--node-id auto`. Nothing here opens a connection. */
import { expect, test } from "bun:test";
import { type Environment, FlagValues } from "../../../src/cli/framework/flag-values.ts";
import type { NetworkInterfaces } from "../../../src/cli/server/own-address.ts";
import { readServeSettings } from "../../../src/cli/server/serve-settings.ts";
import { automaticRangeWarning } from "../../../src/node/config/node-id.ts";
import type { Settings } from "../../../src/node/config/settings.ts";

const SHARED = { PICO_NODE_ID: "auto", PICO_META_URL: "postgres://pico@127.0.0.1/pico", PICO_STORAGE: "s3://bucket" };
const WILDCARD = { PICO_LISTEN: "0.0.0.0:4437", PICO_DS_LISTEN: "0.0.0.0:4438", PICO_INSECURE_ALLOW_REMOTE: "1" };

const ipv4 = (address: string) => ({ address, family: "IPv4", internal: false }) as const;
const ipv6 = (address: string) => ({ address, family: "IPv6", internal: false }) as const;
const LOOPBACK = { lo: [{ ...ipv4("127.0.0.1"), internal: true }] };

function read(environment: Environment = {}, interfaces: NetworkInterfaces = {}): Settings {
  return readServeSettings(new FlagValues(new Map(), { ...SHARED, ...environment }), "/home/me", {
    readInterfaces: () => ({ ...LOOPBACK, ...interfaces }),
  });
}

const urlsOf = ({ pico, durableStreams }: Settings) => [pico?.advertisedUrl, durableStreams?.advertisedUrl];

test("auto is accepted with the WAL in the bucket or in Postgres", () => {
  expect(read()).toMatchObject({ isNodeIdAutomatic: true, wal: { kind: "bucket" } });
  expect(read({ PICO_WAL: SHARED.PICO_META_URL })).toMatchObject({ isNodeIdAutomatic: true, wal: { kind: "postgres" } });
  expect(read({ PICO_NODE_ID: "7" }).isNodeIdAutomatic).toBeUndefined();
});

test.each([
  [{ PICO_WAL: "1@file://./wal" }, "on this machine's disk (/home/me/wal); use --wal s3://"],
  [{ PICO_STORAGE: undefined }, "on this machine's disk (/home/me/data/wal)"],
  [{ PICO_WAL: "1@mem://wal" }, "but it is in memory; use --wal s3://"],
  [{ PICO_STORAGE: "1@mem://objects", PICO_WAL: "s3://bucket" }, "--storage is in memory"],
  [{ PICO_META_URL: undefined }, 'PICO_NODE_ID "auto" needs a database that all replicas share'],
  [{ PICO_NODE_EPOCH: "5" }, "omit --node-epoch"],
  [{ PICO_NODE_ID: "automatic" }, 'PICO_NODE_ID "automatic" is not an integer from -2147483648 to 2147483647, or auto'],
])("%j is rejected with a remedy", (environment, message) => {
  expect(() => read(environment)).toThrow(message);
});

test("a wildcard listener advertises the machine's address, ignoring bridges and link-local addresses", () => {
  const interfaces = { eth0: [ipv4("192.0.2.7"), ipv6("2001:db8::7")], eth1: [ipv4("169.254.0.7")], docker0: [ipv4("198.51.100.1")] };
  expect(urlsOf(read(WILDCARD, interfaces))).toEqual(["http://192.0.2.7:4437", "http://192.0.2.7:4438"]);
  expect(read({ ...WILDCARD, PICO_LISTEN: "[::]:4437" }, interfaces).pico?.advertisedUrl).toBe("http://192.0.2.7:4437");
});

test("an IPv6 wildcard advertises the IPv6 address of a machine without IPv4", () => {
  const settings = read({ ...WILDCARD, PICO_LISTEN: "[::]:4437", PICO_NO_DS: "1" }, { eth0: [ipv6("fe80::7"), ipv6("2001:db8::7")] });
  expect(settings.pico?.advertisedUrl).toBe("http://[2001:db8::7]:4437");
});

test("a given URL, a specific listen address and a numbered node are left alone", () => {
  const interfaces = { eth0: [ipv4("192.0.2.7")] };
  expect(urlsOf(read({ ...WILDCARD, PICO_HTTP_ADDRESS: "http://a.example" }, interfaces))).toEqual([
    "http://a.example",
    "http://192.0.2.7:4438",
  ]);
  expect(urlsOf(read({}, interfaces))).toEqual([null, null]);
  expect(urlsOf(read({ ...WILDCARD, PICO_NODE_ID: "1" }, interfaces))).toEqual([null, null]);
});

test("an address that cannot be determined is an error that names the flag to set", () => {
  const several = { eth0: [ipv4("192.0.2.7")], eth1: [ipv4("198.51.100.7")] };
  expect(() => read(WILDCARD, several)).toThrow("several network addresses (192.0.2.7, 198.51.100.7); set --http-address");
  expect(() => read({ ...WILDCARD, PICO_HTTP_ADDRESS: "http://a.example" })).toThrow("no network address; set --ds-http-address");
  expect(() => read({ ...WILDCARD, PICO_PROTOCOL: "ds" })).toThrow("set --http-address");
  expect(() => read({ ...WILDCARD, PICO_LISTEN: "0.0.0.0:0" }, { eth0: several.eth0 })).toThrow("its port is not fixed");
});

test("on a machine with only IPv6, the error for a listener on 0.0.0.0 says where to listen", () => {
  const interfaces = { eth0: [{ address: "2001:db8::7", family: "IPv6" as const, internal: false }] };
  expect(() => read(WILDCARD, interfaces)).toThrow("this machine has only IPv6 addresses; listen on [::]:4437");
});

test("only a number from the automatic range causes a warning", () => {
  const warns = (nodeId: string) => automaticRangeWarning(read({ PICO_NODE_ID: nodeId })) !== null;
  expect(["auto", "1", "1000000", "1000001", "1099999", "1100000"].filter(warns)).toEqual(["1000001", "1099999"]);
});

test("auto without --storage is refused, and the directory that the error suggests is accepted", () => {
  const readImplied = () => read({ PICO_WAL: "meta", PICO_STORAGE: undefined });
  const suggested = "-2@file:///home/me/data/objects";
  expect(readImplied).toThrow('PICO_NODE_ID "auto" needs --storage, because the records would be in /home/me/data/objects');
  expect(readImplied).toThrow(`use --storage s3://…, or --storage=${suggested} if`);
  expect(read({ PICO_WAL: "meta", PICO_STORAGE: suggested }).storage).toMatchObject({ directory: "/home/me/data/objects" });
  expect(read({ PICO_NODE_ID: "7", PICO_WAL: "meta", PICO_STORAGE: undefined }).storage.kind).toBe("file");
});
