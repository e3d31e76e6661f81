import { expect, test } from "bun:test";
import { hostname } from "node:os";
import { type Environment, FlagValues } from "../../../src/cli/framework/flag-values.ts";
import type { NetworkInterfaces } from "../../../src/cli/server/own-address.ts";
import { readOffsetsRetention } from "../../../src/cli/server/serve-kafka.ts";
import { readServeSettings } from "../../../src/cli/server/serve-settings.ts";

const address = (ip: string) => [{ address: ip, family: "IPv4", internal: false }] as const;

function read(environment: Environment, interfaces: NetworkInterfaces = { eth0: address("10.0.0.5") }) {
  return readServeSettings(new FlagValues(new Map(), environment), "/home/me", { readInterfaces: () => interfaces }).kafka;
}

test.each<[Environment, number]>([
  [{}, 9092],
  [{ PICO_LISTEN: "0.0.0.0:8080", PICO_AUTH: "required" }, 9092],
  [{ PICO_NODE_ID: "1" }, 0],
  [{ PICO_META_URL: "postgres://pico@db/pico" }, 0],
  [{ PICO_ADMIN_LISTEN: "127.0.0.1:9091" }, 0],
  [{ PICO_LISTEN: "127.0.0.1:0" }, 0],
])("with %j the default port is %i, on loopback, and may be replaced", (environment, port) => {
  expect(read(environment)).toEqual({
    listen: { host: "127.0.0.1", port },
    isPortOptional: true,
    advertised: null,
    createsTopics: true,
    decompresses: true,
  });
});

test("a port that was given or advertised is kept", () => {
  expect(read({ PICO_NODE_ID: "2", PICO_KAFKA_LISTEN: "127.0.0.1:9092" })).toMatchObject({ listen: { port: 9092 }, isPortOptional: false });
  expect(read({ PICO_NODE_ID: "2", PICO_KAFKA_ADVERTISE: "[::1]:19092" })).toMatchObject({
    listen: { port: 9092 },
    isPortOptional: false,
    advertised: { host: "::1", port: 19092 },
  });
});

test("the listener, the creation of topics and decompression can be turned off", () => {
  expect(read({ PICO_NO_KAFKA: "true" })).toBeNull();
  expect(read({ PICO_NO_KAFKA_AUTO_CREATE: "true" })?.createsTopics).toBe(false);
  expect(read({ PICO_NO_KAFKA_DECOMPRESS: "true" })?.decompresses).toBe(false);
  expect(read({ PICO_KAFKA_PARTITIONS: "6" })?.partitionsDefault).toBe(6);
  expect(read({ PICO_KAFKA_SESSION_TIMEOUT_MS: "9000" })?.sessionTimeoutMs).toBe(9000);
  expect(read({ PICO_KAFKA_REBALANCE_DELAY_MS: "3000" })?.rebalanceDelayMs).toBe(3000);
  expect(() => read({ PICO_KAFKA_PARTITIONS: "0" })).toThrow("1024");
});

test("a wildcard address advertises the public HTTP host, else the only address, else the host name", () => {
  const wildcard = { PICO_KAFKA_LISTEN: "0.0.0.0:9092", PICO_AUTH: "required" };
  expect(read({ ...wildcard, PICO_HTTP_ADDRESS: "https://a.example.com" })?.advertised).toEqual({ host: "a.example.com", port: 9092 });
  expect(read(wildcard)?.advertised?.host).toBe("10.0.0.5");
  expect(read(wildcard, { eth0: address("10.0.0.5"), eth1: address("10.1.0.5") })?.advertised?.host).toBe(hostname());
});

test.each<[Environment, string]>([
  [{ PICO_KAFKA_LISTEN: "0.0.0.0:9092" }, "has no authentication"],
  [{ PICO_KAFKA_LISTEN: "127.0.0.1:9090" }, "--kafka-listen and --admin-listen are both"],
  [{ PICO_KAFKA_LISTEN: "9092" }, "HOST:PORT"],
  [{ PICO_KAFKA_ADVERTISE: "PLAINTEXT://kafka:9092" }, "without a scheme"],
  [{ PICO_KAFKA_ADVERTISE: "0.0.0.0:9092" }, "clients can connect to"],
  [{ PICO_KAFKA_ADVERTISE: `${"a".repeat(254)}:9092` }, "more than 253"],
])("%j is rejected", (environment, reason) => {
  expect(() => read(environment)).toThrow(reason);
});

test("the retention of offsets is a duration of at least a minute, or none", () => {
  const retentionOf = (text: string) => readOffsetsRetention(new FlagValues(new Map(), { PICO_KAFKA_OFFSETS_RETENTION: text }));
  expect([retentionOf("7d"), retentionOf("none")]).toEqual([7 * 86_400_000, undefined]);
  for (const text of ["7", "10s"]) expect(() => retentionOf(text)).toThrow("is not a duration of at least 1m");
});
