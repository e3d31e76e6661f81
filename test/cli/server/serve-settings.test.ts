import { expect, test } from "bun:test";
import { type Environment, FlagValues } from "../../../src/cli/framework/flag-values.ts";
import { readServeSettings } from "../../../src/cli/server/serve-settings.ts";
import { isPicoError } from "../../../src/lib/errors.ts";
import { MIB } from "../../../src/lib/units.ts";
import type { Settings } from "../../../src/node/config/settings.ts";

function read(flags: Record<string, string | readonly string[]> = {}, environment: Environment = {}): Settings {
  const given = new Map(Object.entries(flags).map(([flag, value]) => [flag, typeof value === "string" ? [value] : value]));
  return readServeSettings(new FlagValues(given, environment), "/home/me");
}

/** Returns the flag or variable that the error names, or null if the settings are valid. */
function rejectedOrigin(flags: Record<string, string | readonly string[]>, environment: Environment = {}): unknown {
  try {
    read(flags, environment);
  } catch (error) {
    if (isPicoError(error, "settings")) return error.details.flag;
    throw error;
  }
  return null;
}

test("the defaults apply without flags and variables", () => {
  expect(read()).toEqual({
    nodeId: 1,
    nodeEpoch: null,
    slots: 1,
    failoverTimeoutMs: 5000,
    clusterId: "picomq",
    isMirrored: false,
    isRestored: false,
    acceptsMissing: false,
    isRetentionPaused: false,
    webhookTargets: [],
    payloadEndpoint: null,
    routing: "redirect",
    dataDirectory: "/home/me/data",
    metadata: { kind: "sqlite-file", path: "/home/me/data/meta.db" },
    storage: { kind: "file", id: -2, directory: "/home/me/data/objects" },
    wal: {
      kind: "local",
      id: -3,
      directory: "/home/me/data/wal",
      parameters: { lingerMs: 0, batchBytesMax: 8 * MIB, inFlightMax: 2, backlogBytesMax: null },
    },
    pico: { listen: { host: "127.0.0.1", port: 4437 }, advertisedUrl: null },
    durableStreams: { listen: { host: "127.0.0.1", port: 4438 }, advertisedUrl: null },
    admin: { listen: { host: "127.0.0.1", port: 9090 } },
    kafka: { listen: { host: "127.0.0.1", port: 9092 }, isPortOptional: true, advertised: null, createsTopics: true, decompresses: true },
    auth: { isRequired: false, bootstrapToken: null },
    streamOrigins: { allowedOrigins: [], allowedHosts: [] },
    adminOrigins: { allowedOrigins: [], allowedHosts: [] },
    acceptQueueMax: 1024,
    longPollSeconds: 25,
    sseSeconds: 55,
    pageBytesDefault: 65_536,
    catchUpBytes: 16 * MIB,
    requestBytesMax: 32 * MIB,
    logCacheBytes: 64 * MIB,
    blockCacheBytes: 100 * MIB,
    uploadBytes: 48 * MIB,
    uploadIntervalMs: 60_000,
    walWritesPerSecond: 0,
    scrubIntervalSeconds: 86_400,
    shutdownDrainSeconds: 0,
    stopTimeoutSeconds: 30,
    logFormat: null,
    logLevel: "info",
  });
});

test("--data-dir moves the metadata, objects and WAL, except those with an explicit location", () => {
  const moved = read({ "--data-dir": "/d" });
  expect([moved.metadata, moved.storage, moved.wal]).toMatchObject([
    { path: "/d/meta.db" },
    { directory: "/d/objects" },
    { directory: "/d/wal" },
  ]);
  const named = read({ "--data-dir": "/d", "--meta-url": "sqlite:m.db", "--wal": "5@file://w" });
  expect([named.metadata, named.storage, named.wal]).toMatchObject([
    { path: "/home/me/m.db" },
    { directory: "/d/objects" },
    { id: 5, directory: "/home/me/w" },
  ]);
});

// Columns: flag, setting, default, the meaning of 0 ("rejected" if it is invalid), maximum.
const numbers: readonly (readonly [string, keyof Settings, number | null, number | null | "rejected", number])[] = [
  ["--node-id", "nodeId", 1, 0, 2 ** 31 - 1],
  ["--slots", "slots", 1, 0, 1_000_000],
  ["--failover-timeout-ms", "failoverTimeoutMs", 5000, "rejected", 3_600_000],
  ["--node-epoch", "nodeEpoch", null, 0, 2 ** 52],
  ["--backlog", "acceptQueueMax", 1024, "rejected", 65_535],
  ["--long-poll-timeout-sec", "longPollSeconds", 25, 0, 86_400],
  ["--sse-max-duration-sec", "sseSeconds", 55, "rejected", 86_400],
  ["--max-chunk-size", "pageBytesDefault", 65_536, 65_536, 4 * MIB],
  ["--max-request-size", "requestBytesMax", 32 * MIB, 32 * MIB, 64 * MIB],
  ["--wal-cache-size", "logCacheBytes", 64 * MIB, 0, 2 ** 40],
  ["--block-cache-size", "blockCacheBytes", 100 * MIB, 0, 2 ** 40],
  ["--wal-upload-interval-ms", "uploadIntervalMs", 60_000, null, 86_400_000],
  ["--wal-writes-per-sec", "walWritesPerSecond", 0, 0, 1000],
  ["--scrub-interval-sec", "scrubIntervalSeconds", 86_400, 0, 31_536_000],
  ["--shutdown-drain-sec", "shutdownDrainSeconds", 0, 0, 86_400],
  ["--stop-timeout-sec", "stopTimeoutSeconds", 30, 0, 86_400],
];

test.each(numbers)(
  "%s handles absent, empty, 0, default and maximum values, as a flag and as a variable",
  (flag, setting, defaultValue, zero, greatest) => {
    const variable = `PICO_${flag.slice(2).replaceAll("-", "_").toUpperCase()}`;
    expect(read()[setting]).toEqual(defaultValue as never);
    for (const give of [
      (text: string) => [{ [flag]: text }, {}, flag] as const,
      (text: string) => [{}, { [variable]: text }, variable] as const,
    ]) {
      const value = (text: string) => read(...(give(text).slice(0, 2) as [Record<string, string>, Environment]))[setting];
      const origin = (text: string) => rejectedOrigin(...(give(text).slice(0, 2) as [Record<string, string>, Environment]));
      const name = give("")[2];
      expect(origin("")).toBe(name);
      if (zero === "rejected") expect(origin("0")).toBe(name);
      else expect(value("0")).toEqual(zero as never);
      if (defaultValue !== null) expect(value(String(defaultValue))).toEqual(defaultValue as never);
      expect(value(String(greatest))).toEqual(greatest as never);
      for (const text of [String(BigInt(greatest) + 1n), "abc", "1.5", "1e3", "0x10", " 1", "+1", "18446744073709551616", "-99999999999"]) {
        expect(origin(text)).toBe(name);
      }
    }
  },
);

test("a flag overrides its variable, which overrides the default, and an overridden variable is not validated", () => {
  expect(read({ "--node-id": "7" }, { PICO_NODE_ID: "8" }).nodeId).toBe(7);
  expect(read({}, { PICO_NODE_ID: "8" }).nodeId).toBe(8);
  expect(read({ "--node-id": "7" }, { PICO_NODE_ID: "nonsense" }).nodeId).toBe(7);
  expect(read({ "--node-id": "0" }, { PICO_NODE_ID: "8" }).nodeId).toBe(0);
});

test("the failover timeout must span several heartbeats", () => {
  expect(read({ "--failover-timeout-ms": "2000" }).failoverTimeoutMs).toBe(2000);
  expect(rejectedOrigin({ "--failover-timeout-ms": "1999" })).toBe("--failover-timeout-ms");
});

test("a node id may be any signed 32-bit integer", () => {
  expect(read({ "--node-id": "-2147483648" }).nodeId).toBe(-(2 ** 31));
  expect(rejectedOrigin({ "--node-id": "-2147483649" })).toBe("--node-id");
});

test("the variable of a switch accepts boolean words, and rejects others by name", () => {
  for (const text of ["1", "true", "YES", "on"]) expect(read({}, { PICO_NO_ADMIN: text }).admin).toBeNull();
  for (const text of ["0", "false", "No", "off", ""]) expect(read({}, { PICO_NO_ADMIN: text }).admin).not.toBeNull();
  expect(rejectedOrigin({}, { PICO_NO_ADMIN: "maybe" })).toBe("PICO_NO_ADMIN");
  expect(read({ "--no-admin": [] }, { PICO_NO_ADMIN: "0" }).admin).toBeNull();
});

test("--protocol ds serves Durable Streams on --listen as the only stream listener", () => {
  const settings = read({ "--protocol": "ds", "--listen": "[::1]:1", "--http-address": "https://ds.example.com" });
  expect(settings.pico).toBeNull();
  expect(settings.durableStreams).toEqual({ listen: { host: "::1", port: 1 }, advertisedUrl: "https://ds.example.com" });
  expect(read({ "--no-ds": [] }).durableStreams).toBeNull();
  expect(rejectedOrigin({ "--protocol": "kafka" })).toBe("--protocol");
});

test("every listener rejects a non-loopback address without --auth required or --insecure-allow-remote", () => {
  for (const flag of ["--listen", "--ds-listen", "--admin-listen"]) {
    expect(rejectedOrigin({ [flag]: "0.0.0.0:5000" })).toBe(flag);
    expect(() => read({ [flag]: "0.0.0.0:5000", "--auth": "off" })).toThrow(/--auth required, or --insecure-allow-remote/);
    expect(rejectedOrigin({ [flag]: "0.0.0.0:5000", "--auth": "required" })).toBeNull();
    expect(rejectedOrigin({ [flag]: "[::]:5000", "--insecure-allow-remote": [] })).toBeNull();
    expect(rejectedOrigin({ [flag]: "0.0.0.0:5000" }, { PICO_INSECURE_ALLOW_REMOTE: "yes" })).toBeNull();
  }
  expect(rejectedOrigin({ "--no-admin": [], "--admin-listen": "0.0.0.0:5000" })).toBeNull();
});

test("an invalid address, URL, origin, host or cluster id is rejected, naming the flag", () => {
  const wrong: Readonly<Record<string, readonly string[]>> = {
    "--listen": ["", "4437", ":4437", "localhost", "localhost:", "localhost:65536", "::1:80", "[::1]", "http://localhost:1", "a b:1"],
    "--http-address": ["", "n1:4437", "ftp://n1", "http://n1/", "http://n1?x", "http://u:p@n1", "http://"],
    "--webhook-allow": ["", "*", "https://example.com", "example.com:443", "10.0.0.0/33", "10.0.0"],
    "--cors-origin": ["", "example.com", "https://example.com/path", "null", "file:///a"],
    "--allowed-host": ["", "http://a", "a:80", "a/b"],
    "--cluster-id": ["", ".", "..", "a/b", "ä", "a".repeat(65)],
    "--log-level": ["", "loud", "INFO"],
    "--log-format": ["", "pretty"],
    "--data-dir": [""],
  };
  for (const [flag, texts] of Object.entries(wrong))
    for (const text of texts) expect([flag, text, rejectedOrigin({ [flag]: text })]).toEqual([flag, text, flag]);
});

test("two listeners cannot share a port, except port 0", () => {
  expect(rejectedOrigin({ "--listen": "127.0.0.1:9090" })).toBe("--admin-listen");
  expect(rejectedOrigin({ "--listen": "127.0.0.1:0", "--ds-listen": "127.0.0.1:0", "--admin-listen": "127.0.0.1:0" })).toBeNull();
});

test("a list is a repeated flag or a comma-separated variable", () => {
  const fromFlag = read({ "--cors-origin": ["https://A.example.com", "http://b.example.com:8080"], "--allowed-host": ["DB.local"] });
  expect(fromFlag.streamOrigins).toEqual({
    allowedOrigins: ["https://a.example.com", "http://b.example.com:8080"],
    allowedHosts: ["db.local"],
  });
  expect(fromFlag.adminOrigins).toEqual({ allowedOrigins: [], allowedHosts: ["db.local"] });
  expect(read({}, { PICO_ADMIN_CORS_ORIGIN: "https://a.example.com, *" }).adminOrigins.allowedOrigins).toEqual([
    "https://a.example.com",
    "*",
  ]);
  expect(rejectedOrigin({}, { PICO_CORS_ORIGIN: "" })).toBe("PICO_CORS_ORIGIN");
});

test("--meta-url accepts SQLite URLs and rejects unsupported ones", () => {
  const path = (text: string) => read({ "--meta-url": text }).metadata;
  for (const text of ["sqlite::memory:", "sqlite://:memory:"]) expect(path(text)).toEqual({ kind: "sqlite-memory" });
  expect(path("sqlite:a/b.db")).toEqual({ kind: "sqlite-file", path: "/home/me/a/b.db" });
  expect(path("sqlite:///a/b.db")).toEqual({ kind: "sqlite-file", path: "/a/b.db" });
  for (const text of ["sqlite:", "sqlite://", "mysql://h/d", "meta.db"]) {
    expect(() => path(text)).toThrow(/^unsupported --meta-url (?!.*secret)/);
  }
});

test("--meta-url accepts Postgres, which has a mirror by default once all nodes are upgraded", () => {
  const flags = { "--meta-url": "postgres://u:p@h/d?sslmode=verify-ca&sslrootcert=ca.pem", "--storage": "-2@s3://bucket" };
  const { metadata, isMirrored, mirrorsAfterUpgrade } = read(flags);
  expect(metadata).toMatchObject({
    kind: "postgres",
    config: { user: "u", password: "p", database: "d", tls: { rootCertificatePath: "/home/me/ca.pem" } },
  });
  expect([isMirrored, mirrorsAfterUpgrade]).toEqual([true, true]);
  expect(read({ ...flags, "--mirror": "on" }).mirrorsAfterUpgrade).toBeUndefined();
  expect(() => read({ "--meta-url": "postgres://u:secret@h" })).toThrow(/^unsupported --meta-url (?!.*secret)/);
});

test("the WAL defaults to the bucket of --storage, and each can be placed separately", () => {
  const stored = (flags: Record<string, string>) => {
    const { storage, wal, metadata } = read(flags);
    return [storage, wal, metadata];
  };
  const metadata = { path: "/home/me/data/meta.db" };
  expect(stored({ "--storage": "s3://b2b" })).toMatchObject([
    { kind: "bucket", id: -2 },
    { kind: "bucket", id: -3, config: { bucket: "b2b" } },
    metadata,
  ]);
  expect(stored({ "--storage": "9@s3://b2b", "--wal": "s3://wal/p" })).toMatchObject([
    { kind: "bucket", id: 9 },
    { kind: "bucket", id: 8, config: { bucket: "wal", prefix: "p/" } },
    metadata,
  ]);
  expect(stored({ "--storage": "s3://b2b", "--wal": "1@file:///w" })).toMatchObject([{ kind: "bucket" }, { kind: "local" }, metadata]);
  expect(stored({ "--wal": "s3://wal" })).toMatchObject([{ kind: "file", id: -2 }, { kind: "bucket", id: -3 }, metadata]);
  expect(rejectedOrigin({ "--storage": "s3://b2b?pathStyle=maybe" })).toBe("--storage");
  expect(rejectedOrigin({}, { PICO_STORAGE: "s3://B" })).toBe("PICO_STORAGE");
});

test("--wal accepts Postgres, with smaller batches, but --storage does not", () => {
  expect(read({ "--storage": "-2@s3://bucket", "--wal": "postgres://u:p@h/d?maxInflight=8&sslmode=require" }).wal).toMatchObject({
    kind: "postgres",
    id: -3,
    config: { database: "d", tls: { mode: "require" }, connectionsMax: 10 },
    isUnsafeAllowed: false,
    parameters: { lingerMs: 0, batchBytesMax: 1 << 20, inFlightMax: 8, backlogBytesMax: null },
  });
  expect(read({ "--wal": "7@postgresql://u@h/d?allowUnsafe=true&batchInterval=2&segments=8&max=20" }).wal).toMatchObject({
    kind: "postgres",
    id: 7,
    config: { connectionsMax: 20 },
    isUnsafeAllowed: true,
    parameters: { lingerMs: 2, inFlightMax: 4 },
  });
  for (const text of ["postgres://u:secret@h", "99999@postgres://u:secret@h/d", "postgres://u:secret@h/d?sslmod=require"]) {
    expect(() => read({ "--wal": text })).toThrow(/^(?!.*secret).*--wal/);
  }
  expect(() => read({ "--storage": "1@postgres://u:secret@h/d" })).toThrow(/^(?!.*secret)--storage .*file, s3, gs, abfss or mem/);
});

test("--wal meta is the same as repeating --meta-url, and takes the WAL's parameters", () => {
  const url = "postgres://u:secret@one,two/d?sslmode=require";
  expect(read({ "--meta-url": url }, { PICO_WAL: "meta" }).wal).toEqual(read({ "--wal": url }).wal);
  expect(read({ "--meta-url": url, "--wal": "meta?maxInflight=8" }).wal).toEqual(read({ "--wal": `${url}&maxInflight=8` }).wal);
  expect(() => read({ "--meta-url": url, "--wal": "meta?password=secret" })).toThrow(/^(?!.*secret).*only the parameters/);
  expect(() => read({ "--wal": "meta" })).toThrow("set --meta-url to a Postgres database");
});

test("an upload starts before the backlog is full", () => {
  expect(read({ "--storage": "1@mem://d", "--wal": "2@mem://w?maxUnflushedBytes=1000" }).uploadBytes).toBe(400);
  expect(read({ "--wal-upload-threshold": "1" }).uploadBytes).toBe(1);
  expect(rejectedOrigin({ "--wal-upload-threshold": "0" })).toBe("--wal-upload-threshold");
});

test("--payload-endpoint takes an origin or the word node", () => {
  expect(read({}).payloadEndpoint).toBeNull();
  expect(read({ "--payload-endpoint": "node" }).payloadEndpoint).toBe("node");
  expect(read({ "--payload-endpoint": "https://s3.example.com/" }).payloadEndpoint).toBe("https://s3.example.com");
  for (const wrong of ["s3.example.com", "https://s3.example.com/bucket", "ftp://s3.example.com", "https://me:secret@s3.example.com"]) {
    expect(rejectedOrigin({ "--payload-endpoint": wrong })).toBe("--payload-endpoint");
  }
});

test("--mirror controls the mirror, which defaults to on only with a bucket and a database that lasts", () => {
  expect(read().isMirrored).toBeFalse();
  expect(read({ "--mirror": "auto" }).isMirrored).toBeFalse();
  expect(read({ "--mirror": "on" }).isMirrored).toBeTrue();
  const bucket = { "--storage": "-2@s3://bucket?region=us-east-1" };
  expect([read(bucket).isMirrored, read(bucket).mirrorsAfterUpgrade]).toEqual([true, undefined]);
  expect(read({ ...bucket, "--mirror": "off" }).isMirrored).toBeFalse();
  expect(read({ ...bucket, "--meta-url": "sqlite::memory:" }).isMirrored).toBeFalse();
  expect(rejectedOrigin({ "--mirror": "yes" })).toBe("--mirror");
});

test("--zone takes a short name, and an empty variable means no zone", () => {
  expect(read({}, { PICO_ZONE: "eu-west-1a" }).zone).toBe("eu-west-1a");
  expect([read({}, { PICO_ZONE: "" }).zone, read({ "--zone": "a" }, { PICO_ZONE: "" }).zone]).toEqual([undefined, "a"]);
  for (const zone of ["", "a b", "$(ZONE)", "a".repeat(65)]) expect(rejectedOrigin({ "--zone": zone })).toBe("--zone");
});
