import { afterEach, expect, test } from "bun:test";
import { cpSync, mkdtempSync, readdirSync, renameSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { FlagValues } from "../../../src/cli/framework/flag-values.ts";
import { readServeSettings } from "../../../src/cli/server/serve-settings.ts";
import { startNode } from "../../../src/node/node.ts";
import { collectedLog } from "../../support/node-logs.ts";

const LISTENERS = { PICO_LISTEN: "127.0.0.1:0", PICO_NO_DS: "true", PICO_NO_ADMIN: "true", PICO_NO_KAFKA: "true" };
const cleanUps: (() => unknown)[] = [];
afterEach(async () => {
  for (const cleanUp of cleanUps.splice(0).reverse()) await cleanUp();
});

async function start(dataDirectory: string, environment = {}) {
  const settings = readServeSettings(new FlagValues(new Map(), { ...LISTENERS, PICO_DATA_DIR: dataDirectory, ...environment }), "/");
  const node = await startNode(settings, collectedLog, new AbortController().signal);
  cleanUps.push(() => node.stop("the test is over"));
  const url = `http://${node.addresses.pico}/orders`;
  return {
    node,
    append: async (body: string) => (await fetch(url, { method: "POST", headers: { "Pico-Create": "true" }, body })).status,
    read: async () => (await fetch(`${url}?format=raw`)).text(),
  };
}

async function startWithRecord(environment = {}) {
  const root = mkdtempSync(join(tmpdir(), "pico-moved-"));
  cleanUps.push(() => rmSync(root, { recursive: true, force: true }));
  const data = join(root, "data");
  const started = await start(data, environment);
  expect(await started.append("first")).toBe(200);
  return { ...started, data, elsewhere: join(root, "elsewhere") };
}

const remove = (path: string) => rmSync(path, { recursive: true });

const ACCIDENTS: Record<string, (data: string, elsewhere: string) => void> = {
  "its directory is moved to another disk": (data, elsewhere) => {
    cpSync(data, elsewhere, { recursive: true });
    remove(data);
  },
  "its directory is replaced by a copy": (data, elsewhere) => {
    cpSync(data, elsewhere, { recursive: true });
    remove(data);
    renameSync(elsewhere, data);
  },
  "its database is deleted": (data) => remove(join(data, "meta.db")),
  "the file with the database's latest changes is deleted": (data) => remove(join(data, "meta.db-wal")),
  "its objects are deleted": (data) => remove(join(data, "objects")),
};

for (const [name, happen] of Object.entries(ACCIDENTS)) {
  test(`a node stops if ${name}`, async () => {
    const { node, append, data, elsewhere } = await startWithRecord();
    happen(data, elsewhere);
    const { error } = await node.stopped;
    expect(String(error)).toMatch(new RegExp(`${data}/\\S+ was moved, deleted or replaced`));
    // A supervisor that restarted it would get an empty cluster.
    expect(error).toMatchObject({ code: "settings" });
    expect(await append("second").catch(() => "no connection")).toBe("no connection");
  });
}

test("a node goes on after a cleaner has removed its empty directories", async () => {
  const { node, data } = await startWithRecord({ PICO_STOP_TIMEOUT_SEC: "20" });
  remove(join(data, "objects/~temporary"));
  await node.stop("the upload needs that directory");
  expect(await (await start(data)).read()).toBe("first");
});

test("a node whose directory is renamed stops, and has everything when it starts there", async () => {
  const { node, data, elsewhere } = await startWithRecord();
  renameSync(data, elsewhere);
  await node.stopped;
  expect(await (await start(elsewhere)).read()).toBe("first");
});

test("a node that loses only the files of its WAL uploads their records before it stops", async () => {
  const { node, data } = await startWithRecord({ PICO_SHUTDOWN_DRAIN_SEC: "3600" });
  for (const name of readdirSync(join(data, "wal"))) if (!name.startsWith("~")) remove(join(data, "wal", name));
  expect(String((await node.stopped).error)).toContain(join(data, "wal"));
  expect(await (await start(data)).read()).toBe("first");
});
