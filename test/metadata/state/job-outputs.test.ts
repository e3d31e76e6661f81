/** A stream is the output of a job because of what is stored about it, and not because of its name. */
import { expect, test } from "bun:test";
import { PicoClient } from "../../../src/client/index.ts";
import { parseOutputName } from "../../../src/domain/job-output-name.ts";
import { isJobOutput } from "../../../src/metadata/state/job-outputs.ts";
import type { View } from "../../../src/metadata/state/view.ts";
import { ok } from "../../services/auth/secure-cluster.ts";
import { MemoryNode } from "../../support/memory-node.ts";

const EVENT = '{"type":"dead","player":"p1"}';
const LIKE_AN_OUTPUT = { contentType: "application/json", ttlSeconds: 86_400 };

test("ordinary streams below a queue's source are read as appended, are listed, and outlast the queue", async () => {
  await using node = await MemoryNode.start();
  const client = new PicoClient({ url: node.pico });
  const queue = client.queue("games");
  await queue.create();
  const output = await queue.job(await queue.send(1, { output: true })).outputStream();
  const queueId = parseOutputName(output)?.queueId.toString(36);
  const ends = ["match-2027-01-09", "match-2027-11-19", "match-1-2-1790000000000", `${queueId}-2027-11-19`];
  const names = ends.map((end) => `/games/output/${end}`).sort();
  for (const name of names) {
    const stream = client.stream(name);
    await stream.create(LIKE_AN_OUTPUT);
    await stream.append(EVENT);
    // The mark is not among the settings that a repeated create compares.
    await stream.create(LIKE_AN_OUTPUT);
    expect((await stream.read()).records.map((record) => record.text())).toEqual([EVENT]);
    expect(await (await fetch(node.durableStreams + name)).text()).toBe(`[${EVENT}]`);
    expect((await ok(null, `${node.pico}/_sys/search${name}?text=p1`)).records).toHaveLength(1);
  }
  const list = async (outputs: boolean) => (await client.listPage({ outputs })).items.map(({ name }) => name);
  expect(await list(false)).toEqual(["/games", ...names]);
  expect((await ok(null, `${node.admin}/admin/cluster`)).jobOutputCount).toBe(1);
  await queue.delete();
  expect(await list(true)).toEqual(names);
});

test.each([
  [true, "c-0-7-1790000000000", {}],
  [true, "c-0-7-1790000000000", { settings: { contentType: "text/plain", ttlSeconds: 300n }, isRetyped: true }],
  [false, "c-0-7-1790000000000", { settings: { contentType: "text/plain", ttlSeconds: 300n } }],
  [false, "c-0-7-1790000000000", { settings: { contentType: "application/json", ttlSeconds: null } }],
  [false, "c-0-7-1790000000000", { fork: { sourceId: 1 } }],
  [false, "match-2027-11-19", {}],
])("it is %p that a stream of 0.11.0 without a queue is an output, if its name ends in %s and it has %p", (isOutput, end, fields) => {
  const view = { streamById: () => null } as unknown as View;
  const stream = { name: `/games/output/${end}`, settings: { contentType: "application/json", ttlSeconds: 300n }, fork: null, ...fields };
  expect(isJobOutput(view, stream)).toBe(isOutput);
});
