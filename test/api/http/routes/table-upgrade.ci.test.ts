/** A node of the previous release would neither expire a table's rows nor know a drop. */
import { expect, test } from "bun:test";
import { PayloadCluster } from "../../../services/payloads/payload-cluster.ts";

test("a table's retention and a drop are refused while an older node is live, and change nothing", async () => {
  await using cluster = new PayloadCluster();
  await cluster.start(2, 17);
  const { url } = await cluster.start(1);
  await fetch(`${url}/s`, { method: "PUT", headers: { "pico-files": "iceberg" } });
  const { tables } = await (await fetch(`${url}/_sys/tables/s`)).json();

  const changed = await fetch(`${url}/_streams/s`, { method: "PATCH", body: JSON.stringify({ files: null, tableRetentionDays: 1 }) });
  const dropped = await fetch(`${url}/_sys/tables/s?id=${tables[0].id}`, { method: "DELETE" });
  for (const response of [changed, dropped]) {
    expect([response.status, await response.text()]).toEqual([503, expect.stringContaining("node 2 runs an older version")]);
  }
  expect(await (await fetch(`${url}/_streams/s`)).json()).toMatchObject({ files: "iceberg", tableRetentionDays: null });
}, 120_000);
