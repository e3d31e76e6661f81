/** The rows of streams, tables, tokens and compacted keys. */
import { fetchJson } from "../../lib/local-cluster.ts";
import type { Row } from "../row.ts";
import type { Trial } from "../trial.ts";
import { awaitQuietBucket, inBatches, inParallel, inTurn, keyedRecord, scatter } from "../work.ts";

const DAY_MS = 86_400_000;

export const STREAM_ROWS: readonly Row[] = [
  {
    name: "streams",
    unit: "cold read and append",
    size: 200,
    measuresIdle: true,
    async run(trial, streams) {
      const chat = (index: number) => trial.client.stream(`/chats/${scatter(index, streams)}`);
      await inParallel(streams, (index) => chat(index).create({ retentionMs: DAY_MS }));
      await inParallel(streams, (index) => chat(index).append(keyedRecord(index)));
      await trial.node.restart();
      const resume = async (index: number): Promise<void> => {
        await chat((index * streams) / 200).read();
        await chat((index * streams) / 200).append(keyedRecord(index));
      };
      await trial.measure(() => inParallel(200, resume));
    },
    check: { size: 600, limits: { requests: 2, gets: 0.5, writtenBytes: 300, commands: 2, streams: 0 } },
  },
  {
    name: "tables",
    unit: "commit",
    size: 2,
    measuresIdle: true,
    async run(trial, tables) {
      const table = (index: number) => trial.client.topic(`/shop/table${scatter(index, tables)}`);
      const commit = async (index: number): Promise<void> => {
        await table(index).append(keyedRecord(index));
        await table(index).flushFiles();
      };
      await inParallel(tables, (index) => table(index).create({ partitions: 1, files: "iceberg" }));
      await inParallel(tables, commit);
      await trial.node.restart();
      await trial.measure(() => inTurn(6, (index) => commit(index % 2)));
    },
    check: { size: 20, limits: { puts: 10, writtenBytes: 25_000, streams: 0 } },
  },
  {
    name: "tokens",
    unit: "token issued and used",
    size: 100,
    measuresIdle: true,
    async run(trial, tokens) {
      await trial.client.stream("/logs").create();
      const rootToken = await trial.node.restartWithAuth();
      await inParallel(tokens, (index) => issueAndUseToken(trial, rootToken, `old-${index}`));
      await trial.node.restart();
      await trial.measure(() => inTurn(50, (index) => issueAndUseToken(trial, rootToken, `new-${index}`)));
    },
    check: { size: 200, limits: { requests: 2, walBytes: 400, commands: 2, streams: 0 } },
  },
  {
    name: "keys: compacted stream",
    unit: "update of 100 B",
    size: 2000,
    async run(trial, keys) {
      const stream = trial.client.stream("/prices");
      const update = async (count: number): Promise<number> => {
        await inBatches(count, (indexes) => stream.append(indexes.map((index) => keyedRecord(scatter(index, keys)))));
        await awaitQuietBucket(trial);
        return count;
      };
      await stream.create({ compact: true });
      await update(keys);
      await trial.node.restart();
      await awaitQuietBucket(trial);
      await trial.measure(() => update(200_000));
    },
  },
];

async function issueAndUseToken(trial: Trial, rootToken: string, id: string): Promise<void> {
  const scope = { streams: [{ exact: "/logs" }], ops: ["append"], audiences: ["pico"], expiresAtMs: Date.now() + DAY_MS };
  const headers = { authorization: `Bearer ${rootToken}`, "content-type": "application/json" };
  const request = { method: "POST", headers, body: JSON.stringify({ id, scope }) };
  const { token } = await fetchJson<{ token: string }>(`${trial.node.url("admin")}/admin/tokens`, request);
  await trial.newClient(token).stream("/logs").append(keyedRecord(0));
}
