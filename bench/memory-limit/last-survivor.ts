/**
 * Whether one node of three serves all of their long queues, after the other two are killed. Each has its own memory limit.
 *
 *   bun bench/memory-limit/last-survivor.ts [--queues 150] [--jobs 10000]
 *
 * The drain's time includes the failover. `backlog.ts` has the other flags. It needs root, Postgres and MinIO.
 */
import { parseArgs } from "node:util";
import type { Client } from "../../test/e2e/bad-days/client.ts";
import { Queues } from "../../test/e2e/bad-days/loads/queues.ts";
import type { QueuesPlan } from "../../test/e2e/bad-days/plan.ts";
import { BACKLOG_FLAGS, Backlog } from "./backlog.ts";

const { values } = parseArgs({ options: BACKLOG_FLAGS });

await Backlog.run(values, async (backlog) => {
  const { flags, environment } = await backlog.startStores();
  const start = (id: number): Promise<Client> =>
    backlog.startNode(`node-${id}`, { flags: [...flags, "--wal", "meta", "--node-id", String(id), "--routing", "proxy"], environment });
  const victims = [await start(1), await start(2)];
  const survivor = await start(3);
  const clients = [...victims, survivor];

  const inherited: Queues[] = [];
  for (const [at, client] of clients.entries()) {
    const count = Math.floor((backlog.plan.count + at) / clients.length);
    const share: QueuesPlan = { ...backlog.plan, count, workers: Math.ceil(backlog.plan.workers / clients.length) };
    console.log(`${count} queues through node-${at + 1}`);
    await fillAndDescribe(backlog, client, new Queues(client, `jobs${at}`, share));
    const queues = new Queues(survivor, `jobs${at}`, share);
    queues.assumeSent();
    inherited.push(queues);
  }

  await Promise.all(victims.map(({ node }) => node.crash()));
  console.log("node-3 alone");
  await backlog.drain(survivor, ...inherited);
  await backlog.check(survivor, ...inherited);
});

async function fillAndDescribe(backlog: Backlog, client: Client, queues: Queues): Promise<void> {
  await backlog.fill(client, queues);
  await backlog.supervisor.phase("describe", client.node, async () => {
    const byNode = Map.groupBy(await queues.describe(1), ({ nodeId }) => nodeId);
    for (const [nodeId, { length }] of byNode) console.log(`  ${length} are on node-${nodeId}`);
  });
}
