/** The tests of a recording's content. They are the same for a data directory, a backup and a restored copy. */
import { expect, test } from "bun:test";
import { expectedResponses } from "./changed-responses.ts";
import { fetchWithRetry, runPico, THIS_CHECKOUT } from "./checkout.ts";
import type { Sample } from "./features/table.ts";
import { type FixtureNode, ROOT_TOKEN, statusOf } from "./fixture/node.ts";
import { PREFIXES, readAllStreams } from "./fixture/read-streams.ts";
import type { Recording } from "./fixture/recording.ts";
import { producerHeaders } from "./fixture/write-streams.ts";

/** Valid only while tests run. */
type Opened = () => { readonly node: FixtureNode; readonly recording: Recording };

function post(url: string, headers: Record<string, string>): Promise<Response> {
  return fetchWithRetry(url, { method: "POST", headers, body: '"new"' });
}

/** These tests can be repeated on the same data. */
export function testContent(opened: Opened, samples: readonly Sample[]): void {
  test("every stream has the settings and records that the release read", async () => {
    const { node, recording } = opened();
    const streams = await readAllStreams(node);
    expect(Object.keys(streams)).toEqual(Object.keys(recording.streams));
    expect(streams).toMatchObject(recording.streams);
  });

  test.each([...PREFIXES])("%s: deletes, trims and closes still hold", async (prefix) => {
    expect(await statusOf("HEAD", `${opened().node.pico}${prefix}/deleted`)).toBe(404);
    expect(await statusOf("HEAD", `${opened().node.pico}${prefix}/deleted-source`)).toBe(410);
    expect(await (await fetchWithRetry(`${opened().node.pico}${prefix}/trimmed?seq=1`)).json()).toMatchObject({ error: "offset_gone" });
    expect(await (await post(`${opened().node.pico}${prefix}/closed`, {})).json()).toMatchObject({ error: "closed" });
  });

  test.each([...PREFIXES])("%s: producers' retries, stale epochs and gaps are recognised", async (prefix) => {
    const url = `${opened().node.pico}${prefix}/producers`;
    const retry = await post(url, producerHeaders("pico", "writer", 3, 1));
    expect([retry.status, retry.headers.get("pico-producer-seq"), retry.headers.get("pico-start-seq")]).toEqual([200, "1", null]);
    const stale = await post(url, producerHeaders("pico", "writer", 0, 1));
    expect([stale.status, stale.headers.get("pico-producer-epoch")]).toEqual([403, "3"]);
    const gap = await post(url, producerHeaders("pico", "writer", 3, 3));
    expect([gap.status, gap.headers.get("pico-expected-seq")]).toEqual([409, "2"]);

    const closing = { ...producerHeaders("pico", "closer", 0, 0), "pico-closed": "true" };
    expect((await post(`${opened().node.pico}${prefix}/closed-by-producer`, closing)).status).toBe(200);
    expect((await post(`${opened().node.ds}${prefix}/producers`, producerHeaders("ds", "ds-writer", 1, 0))).status).toBe(204);
    expect((await post(`${opened().node.ds}${prefix}/json`, { "content-type": "application/json", "stream-seq": "m" })).status).toBe(409);
  });

  test("a retry is recognised when only the WAL held its producer and the others were uploaded", async () => {
    const retry = await post(`${opened().node.pico}/mixed/producers`, producerHeaders("pico", "late-writer", 0, 0));
    expect([retry.status, retry.headers.get("pico-start-seq")]).toEqual([200, null]);
  });

  for (const { name, feature } of samples) {
    test(`${name}: the responses contain those of the release`, async () => {
      const { node, recording } = opened();
      const released = recording.responses[name];
      if (released === undefined) throw new Error(`the recording lacks ${name}; run record.ts for this release`);
      expect(await feature.read(node, name, recording.held[name])).toMatchObject(expectedResponses(name, released));
    });
  }
}

/** These tests change the content, so they come last. */
export function testNewWork(opened: Opened, samples: readonly Sample[]): void {
  test.each([...PREFIXES])("%s: a producer continues at the old tail", async (prefix) => {
    const response = await post(`${opened().node.pico}${prefix}/producers`, producerHeaders("pico", "writer", 3, 2));
    expect(response.headers.get("pico-start-seq")).toBe(opened().recording.streams[`${prefix}/producers`]?.state["pico-next-seq"] ?? "");
  });

  test.each([...PREFIXES])("%s: deleting the last fork frees the name of its deleted source", async (prefix) => {
    expect((await fetchWithRetry(`${opened().node.pico}${prefix}/fork-of-deleted`, { method: "DELETE" })).status).toBe(204);
    const created = await fetchWithRetry(`${opened().node.pico}${prefix}/deleted-source`, { method: "PUT" });
    expect([created.status, created.headers.get("pico-next-seq")]).toEqual([201, "0"]);
  });

  for (const { name, feature } of samples) {
    const { resume } = feature;
    if (resume === undefined) continue;
    test(`${name}: clients go on where they were`, () => resume(opened().node, name, opened().recording.held[name]));
  }

  test("a scrub verifies every object", async () => {
    const environment = { PICO_ADMIN_ENDPOINT: opened().node.admin, PICO_TOKEN: ROOT_TOKEN };
    const { exitCode, stdout } = await runPico(THIS_CHECKOUT, ["admin", "scrub", "--verify"], { environment });
    expect(stdout).toContain("outcome=sound");
    expect(stdout).toContain("unexplained=0");
    expect(exitCode).toBe(0);
  });
}
