/**
 * A queue for each of many tenants, with a backlog in each: the rate at which one node drains them, and its bucket requests for each job.
 *
 *   bun bench/memory-limit/tenants.ts [--queues 10000] [--jobs 100] [--bucket-wal] [--many-queue-workers]
 *
 * The WAL is in Postgres, or with `--bucket-wal` in the bucket. `backlog.ts` has the other flags. It needs root, Postgres and MinIO.
 */
import { parseArgs } from "node:util";
import { Queues } from "../../test/e2e/bad-days/loads/queues.ts";
import { NodeMetrics, type StoreCounts, storeCountsBetween } from "../lib/node-metrics.ts";
import { renderTable } from "../lib/report.ts";
import { BACKLOG_FLAGS, Backlog } from "./backlog.ts";

const { values } = parseArgs({
  options: {
    ...BACKLOG_FLAGS,
    queues: { type: "string", default: "10000" },
    jobs: { type: "string", default: "100" },
    "bucket-wal": { type: "boolean", default: false },
  },
});

await Backlog.run(values, async (backlog) => {
  const { flags, environment } = await backlog.startStores();
  const client = await backlog.startNode("node", { flags: values["bucket-wal"] ? flags : [...flags, "--wal", "meta"], environment });
  const queues = new Queues(client, "tenant", backlog.plan);
  const readCounts = async (): Promise<StoreCounts> => (await NodeMetrics.read(client.node.adminUrl)).store();

  const started = await readCounts();
  await backlog.fill(client, queues);
  const filled = await readCounts();
  await backlog.drain(client, queues);
  const drained = await readCounts();
  await backlog.check(client, queues);

  const perJob = ({ creates, reads, others }: StoreCounts): string[] =>
    [creates, reads, others, creates + reads + others].map((count) => (count / backlog.jobCount).toFixed(5));
  console.log(
    renderTable([
      ["bucket requests for each job", "writes", "reads", "others", "all"],
      ["create and send", ...perJob(storeCountsBetween(started, filled))],
      ["drain", ...perJob(storeCountsBetween(filled, drained))],
    ]),
  );
});
