/** A data directory that the released version wrote opens with nothing missing. `record.ts` generates the fixture. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ANY_PORTS, getJson, runPico, type Server, startServer, THIS_CHECKOUT } from "./checkout.ts";
import { extractDataDirectory } from "./fixture/archive.ts";
import { EXPIRED_STREAMS, PREFIXES, readAllStreams } from "./fixture/read.ts";
import { producerHeaders } from "./fixture/write.ts";
import released from "./golden/streams.json";

setDefaultTimeout(300_000);

let directory: string;
let server: Server;

function start(): Promise<Server> {
  return startServer(THIS_CHECKOUT, ["--data-dir", directory, ...ANY_PORTS]);
}

function post(url: string, headers: Record<string, string>): Promise<Response> {
  return fetch(url, { method: "POST", headers, body: '"new"' });
}

async function statusOf(name: string): Promise<number> {
  return (await fetch(server.pico + name, { method: "HEAD" })).status;
}

beforeAll(async () => {
  directory = mkdtempSync(join(tmpdir(), "pico-compatibility-"));
  await extractDataDirectory(directory);
  server = await start();
});

afterAll(async () => {
  await server?.stop("SIGKILL");
  rmSync(directory, { recursive: true, force: true });
});

// The second round reads what this version stored when it recovered and uploaded the released version's data.
describe.each(["after recovery", "after another restart"])("%s", (round) => {
  beforeAll(async () => {
    if (round === "after recovery") return;
    expect(await server.stop("SIGTERM")).toBe(0);
    server = await start();
  });

  test("every stream has the settings and records that the released version reads", async () => {
    const streams = await readAllStreams(server);
    expect(Object.keys(streams)).toEqual(Object.keys(released));
    expect(streams).toMatchObject(released);
  });

  test("the metadata is loaded from the stored snapshot", async () => {
    const { snapshot } = await getJson<{ snapshot: { lastAppliedIndex: number } }>(`${server.admin}/admin/cluster`);
    expect(snapshot.lastAppliedIndex).toBeGreaterThan(0);
  });

  test("streams whose deadline passed while the server was down have expired", async () => {
    for (const name of EXPIRED_STREAMS) expect([name, await statusOf(name)]).toEqual([name, 404]);
  });

  test.each([...PREFIXES])("%s: deletes, trims and closes still hold", async (prefix) => {
    expect(await statusOf(`${prefix}/deleted`)).toBe(404);
    expect(await statusOf(`${prefix}/deleted-source`)).toBe(410);
    expect(await (await fetch(`${server.pico}${prefix}/trimmed?seq=1`)).json()).toMatchObject({ error: "offset_gone" });
    expect(await (await post(`${server.pico}${prefix}/closed`, {})).json()).toMatchObject({ error: "closed" });
  });

  test.each([...PREFIXES])("%s: producers' retries, stale epochs and gaps are recognised", async (prefix) => {
    const url = `${server.pico}${prefix}/producers`;
    const retry = await post(url, producerHeaders("pico", "writer", 3, 1));
    expect([retry.status, retry.headers.get("pico-producer-seq"), retry.headers.get("pico-start-seq")]).toEqual([200, "1", null]);
    const stale = await post(url, producerHeaders("pico", "writer", 0, 1));
    expect([stale.status, stale.headers.get("pico-producer-epoch")]).toEqual([403, "3"]);
    const gap = await post(url, producerHeaders("pico", "writer", 3, 3));
    expect([gap.status, gap.headers.get("pico-expected-seq")]).toEqual([409, "2"]);

    const closing = { ...producerHeaders("pico", "closer", 0, 0), "pico-closed": "true" };
    expect((await post(`${server.pico}${prefix}/closed-by-producer`, closing)).status).toBe(200);
    expect((await post(`${server.ds}${prefix}/producers`, producerHeaders("ds", "ds-writer", 1, 0))).status).toBe(204);
    expect((await post(`${server.ds}${prefix}/json`, { "content-type": "application/json", "stream-seq": "m" })).status).toBe(409);
  });

  test("a retry is recognised when only the WAL held its producer and the others were uploaded", async () => {
    const retry = await post(`${server.pico}/mixed/producers`, producerHeaders("pico", "late-writer", 0, 0));
    expect([retry.status, retry.headers.get("pico-start-seq")]).toEqual([200, null]);
  });
});

describe("new work", () => {
  test.each([...PREFIXES])("%s: a producer continues at the old tail", async (prefix) => {
    const response = await post(`${server.pico}${prefix}/producers`, producerHeaders("pico", "writer", 3, 2));
    expect(response.headers.get("pico-start-seq")).toBe(released[`${prefix}/producers`].state["pico-next-seq"]);
  });

  test.each([...PREFIXES])("%s: deleting the last fork frees the name of its deleted source", async (prefix) => {
    expect((await fetch(`${server.pico}${prefix}/fork-of-deleted`, { method: "DELETE" })).status).toBe(204);
    const created = await fetch(`${server.pico}${prefix}/deleted-source`, { method: "PUT" });
    expect([created.status, created.headers.get("pico-next-seq")]).toEqual([201, "0"]);
  });

  test("a scrub verifies every object", async () => {
    const { exitCode, stdout } = await runPico(THIS_CHECKOUT, ["admin", "scrub", "--verify", "--admin-endpoint", server.admin]);
    expect(stdout).toContain("outcome=sound");
    expect(stdout).toContain("unexplained=0");
    expect(exitCode).toBe(0);
  });
});
