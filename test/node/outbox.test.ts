/** The outbox in a whole node. The rules of a round are tested in `test/services/outbox`. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { eventually } from "../e2e/cluster/eventually.ts";
import { Application, configOf } from "../services/outbox/application.ts";
import { MemoryNode } from "../support/memory-node.ts";
import { noted } from "../support/noted-log.ts";
import { describeOnPostgres } from "../support/postgres.ts";

setDefaultTimeout(120_000);

function outboxOf(url: string) {
  return { outbox: { config: configOf(url), allowedPrefixes: ["/"], pollMs: 10 } };
}

async function bodiesOf(node: MemoryNode, stream: string): Promise<string[]> {
  const records = (await (await fetch(`${node.pico}${stream}`)).json()) as { body: string }[];
  return records.map(({ body }) => body);
}

describeOnPostgres("a node with an outbox", (server) => {
  test("appends the rows and deletes them", async () => {
    await using application = await Application.create(server());
    const { log, lines } = noted();
    await using node = await MemoryNode.start(outboxOf(application.url), log);
    await fetch(`${node.pico}/events`, { method: "PUT" });
    await application.insert("/events", ["one", "two"]);
    await eventually("the rows are gone", () => application.isDrained());
    expect(await bodiesOf(node, "/events")).toEqual(["one", "two"]);
    expect(lines.filter(({ text }) => text.includes("outbox"))).toEqual([]);
  });
});
