/** Workers of the floor release and new ones take turns with the same workflow, during and after an upgrade of the nodes. */
import { expect, test } from "bun:test";
import { join } from "node:path";
import { PicoClient } from "../../../src/client/index.ts";
import { describeOnPostgres } from "../../support/postgres.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { PostgresCluster } from "../cluster/postgres-cluster.ts";
import { program } from "../cluster/test-node.ts";
import { extractRelease, FLOOR_COMMIT, isReleaseThere } from "./release.ts";

const DAY_MS = 86_400_000;
const TEST_MS = 300_000;
const ROUNDS = [0, 1, 2];

/** Takes a handle of one queue for each delivery. Each round has a signal that is early, one that is late, and steps within steps. */
async function runInTurns(queueOfTurn): Promise<void> {
  const ran = [];
  const errors = [];
  const queue = queueOfTurn(0);
  await queue.create({ leaseMs: TEST_MS });
  const job = queue.job(await queue.send("order", { output: true }));
  for (const round of ROUNDS) await job.signal(`early ${round}`, "early");

  const handle = async (message) => {
    const winners = [];
    for (const round of ROUNDS) {
      winners.push(await Promise.race([message.waitFor(`late ${round}`, DAY_MS), message.waitFor(`early ${round}`, DAY_MS)]));
      await message.step(`outer ${round}`, () => message.step(`inner ${round}`, () => ran.push(round)));
      await message.waitFor(`next ${round}`, DAY_MS);
    }
    return winners;
  };
  for (let turn = 0; turn <= ROUNDS.length; turn++) {
    const stop = new AbortController();
    const once = (message) => {
      stop.abort();
      return handle(message);
    };
    await queueOfTurn(turn).work(once, { signal: stop.signal, onError: (error, message) => message && errors.push(error.message) });
    await job.signal(`late ${turn}`, "late");
    await job.signal(`next ${turn}`);
  }
  expect([errors, ran]).toEqual([[], ROUNDS]);
  expect(await job.result()).toEqual(["early", "early", "early"]);
}

describeOnPostgres("old and new workers take a workflow along one path", (server) => {
  test.skipIf(!isReleaseThere()).each(["old and new", "new"])(
    "on %s nodes",
    async (nodes) => {
      const ages = nodes.split(" and ");
      using release = await extractRelease(FLOOR_COMMIT);
      await using folder = await makeTemporaryFolder();
      await using cluster = await PostgresCluster.start({
        metadata: server().url(await server().makeDatabase()),
        storage: `1@file://${folder.path}`,
        size: ages.length,
        program: (nodeId) => (ages[nodeId - 1] === "old" ? release.program : program),
        flagsOf: () => ["--wal", "meta?allowUnsafe=true"],
      });
      const clients = [PicoClient, (await import(join(release.checkout, "src/client/index.ts"))).PicoClient];
      // Each client begins a job at each node, and later turns go through the other node. The new client needs a new node.
      const runs = [0, 1, 2, 3].map((index) =>
        runInTurns((turn: number) => {
          const isNewClient = (index + turn) % 2 === 0;
          const [port] = cluster.portsFrom(isNewClient ? ages.length : 1 + (Math.floor((index + turn) / 2) % ages.length));
          const url = `http://127.0.0.1:${port}`;
          return new clients[isNewClient ? 0 : 1]({ url }).queue(`orders-${index}`);
        }),
      );
      await Promise.all(runs);

      for (const port of cluster.portsFrom(1)) {
        const queue = new clients[1]({ url: `http://127.0.0.1:${port}` }).queue(`declined-${port}`);
        await queue.create({ attemptsMax: 2, backoffMs: 0, leaseMs: TEST_MS });
        const job = queue.job(await queue.send("order"));
        await queue.work((message) => message.step("charge", () => Promise.reject("declined")), { untilEmpty: true, onError() {} });
        const { state, error, failedStep } = await job.describe();
        expect([state, error, failedStep]).toEqual(["dead", "declined", "charge"]);
      }
    },
    TEST_MS,
  );
});
