/** Follows the runbooks for nodes whose metadata and WAL are in Postgres. */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { freePort } from "../../../scripts/free-port.ts";
import type { PostgresServer } from "../../../scripts/postgres.ts";
import { eventually } from "../../support/eventually.ts";
import { describeOnMinio } from "../../support/minio.ts";
import { describeOnPostgres } from "../../support/postgres.ts";
import { readPage } from "./support/blocks.ts";
import { DATA_DIRECTORY, Machine } from "./support/machine.ts";
import { RUNBOOK_MS_MAX, rehearse, rehearseSections } from "./support/runbook.ts";

/** Stops the server while the script copies or replaces its files. */
async function whileHalted(server: PostgresServer, machine: Machine, script: string): Promise<void> {
  await server.halt("SIGINT");
  await machine.succeed(script);
  await server.resume();
}

/** Returns a script that moves a copy into the place of the server's files. */
function replaceData({ dataPath }: PostgresServer, copy: string): string {
  return `rm -r ${dataPath}; mv ${copy} ${dataPath}`;
}

describeOnPostgres("on Postgres", (postgres) => {
  test(
    "a killed node is taken over, and joins again from the same machine or from another",
    () =>
      rehearse("dead-node.md", async (runbook, machine) => {
        await machine.usePostgres(postgres());
        const first = await machine.startNode("--node-id 1");
        await machine.append("/orders", "order 0", "order 1");
        // A slow machine must not get the other nodes fenced too.
        machine.environment.PICO_FAILOVER_TIMEOUT_MS = "60000";
        const second = await machine.startNode("--node-id 2 --listen 127.0.0.1:4447 --admin-listen 127.0.0.1:9082");
        await first.stop("SIGKILL");
        await second.whenPrinted("recovered a fenced node");

        runbook.expectInLog("symptom", second.output);
        await runbook.follow("confirm-takeover", "start-again");

        for (const port of [4437, 9090]) machine.alias(`10.0.0.4:${port}`, `127.0.0.1:${await freePort()}`);
        for (const label of ["with-same-id", "with-new-id"]) {
          await machine.node.stop();
          await runbook.follow(label);
        }
        await runbook.follow("update-load-balancer");
      }),
    RUNBOOK_MS_MAX,
  );

  test(
    "a node resumes by itself when its database is back",
    () =>
      rehearse("database-outage.md", async (runbook, machine) => {
        await machine.usePostgres(postgres());
        const node = await machine.startNode();
        await machine.append("/orders", "order 0");
        await postgres().halt("SIGINT");
        await node.whenPrinted("the heartbeat failed");

        runbook.expectInLog("symptom", node.output);
        await runbook.follow("cause");

        await postgres().resume();
        await node.whenPrinted("the heartbeat recovered");
        runbook.expectInLog("check", node.output);
        await runbook.follow("check");
      }),
    RUNBOOK_MS_MAX,
  );

  test(
    "nodes stop on a rolled-back database, and go on with its newest state or without it",
    () =>
      rehearse("database-rollback.md", async (runbook, machine) => {
        const server = postgres();
        await machine.usePostgres(server);
        const node = await machine.startNode();
        await machine.append("/orders", "order 0");
        await machine.succeed("pico admin tokens issue app --prefix / --read");
        await whileHalted(server, machine, `cp -a ${server.dataPath} /mnt/older`);
        await machine.append("/invoices", "invoice 0");
        await machine.succeed("pico admin tokens revoke app");
        await machine.backUp();

        // A node tells the store how far its log has got, a few seconds into an outage.
        const logLength = node.output.length;
        await server.halt("SIGINT");
        await eventually("a marker is stored", async () => node.output.includes("stored a marker", logLength));
        await machine.succeed(`mv ${server.dataPath} /mnt/newest; cp -a /mnt/older ${server.dataPath}`);
        await server.resume();

        expect(await node.exited).toBe(1);
        runbook.expectInLog("symptom", node.output);
        await runbook.follow("symptom");
        expect(machine.node.exitCode).toBe(1);

        // Each remedy starts from the same store.
        await machine.succeed(`cp -a ${DATA_DIRECTORY} /mnt/store`);
        await whileHalted(server, machine, replaceData(server, "/mnt/newest"));
        await runbook.follow("newest-exists");

        await machine.node.stop("SIGKILL");
        await machine.succeed(`rm -r ${DATA_DIRECTORY}; mv /mnt/store ${DATA_DIRECTORY}`);
        await whileHalted(server, machine, replaceData(server, "/mnt/older"));
        await runbook.follow("newer-backup", "newest-lost", "check");
        await runbook.follow("copy-lost-streams-back", "back-up-again");
        expect(await machine.succeed("pico read /invoices")).toBe("0\tinvoice 0\n");
        // The nightly backup has no --force.
        await machine.backUp();
      }),
    RUNBOOK_MS_MAX,
  );

  test(
    "the runbooks list what a node says if its database is gone, or has been created again",
    async () => {
      await using machine = await Machine.create();
      await machine.usePostgres(postgres());
      await machine.startNode();
      await machine.append("/orders", "order 0");
      await machine.node.stop();
      await machine.usePostgres(postgres());
      const withoutDatabase = await machine.run(`pico serve --meta-url ${postgres().url("gone")}`);

      const refusals = {
        'database "picomq" does not exist': withoutDatabase.replace('"gone"', '"picomq"'),
        "is empty, but": await machine.run("pico serve"),
      };
      for (const [symptom, output] of Object.entries(refusals)) {
        expect(output).toContain(symptom);
        for (const page of ["README.md", "node-does-not-start.md", "total-loss.md"]) {
          expect(readPage(page)).toContain(`\`${symptom}\``);
        }
      }
    },
    RUNBOOK_MS_MAX,
  );

  test(
    "the mirror has the stream that a rolled-back database lacks",
    () =>
      rehearseSections("lost-database.md", ["postgres-rolled-back"], async (runbook, machine) => {
        const server = postgres();
        await machine.usePostgres(server);
        machine.environment.PICO_MIRROR = "on";
        machine.alias("postgres://pico@db/picomq", `${machine.environment.PICO_META_URL}?allowUnsafe=true`);
        const newDatabase = server.url(await server.makeDatabase());
        machine.alias("postgres://pico@new-db/picomq", newDatabase);
        const node = await machine.startNode();
        await machine.append("/orders", "order 0");
        await whileHalted(server, machine, `cp -a ${server.dataPath} /mnt/older`);
        await machine.append("/invoices", "invoice 0");
        const mirrorFiles = () => machine.files(`${DATA_DIRECTORY}/objects/picomq`).filter((path) => path.includes("/mirror/"));
        await eventually("the mirror has the stream", async () => mirrorFiles().some((path) => readFileSync(path).includes("/invoices")));
        await whileHalted(server, machine, replaceData(server, "/mnt/older"));
        expect(await node.exited).toBe(1);

        await runbook.follow("postgres-rolled-back");
        await machine.node.stop();
        machine.environment.PICO_META_URL = newDatabase;
        await machine.startNode();
        expect(await machine.succeed("pico read /orders")).toBe("0\torder 0\n");
      }),
    RUNBOOK_MS_MAX,
  );

  describeOnMinio("and a bucket", (minio) => {
    test(
      "a node on a new database serves another node's stream after Postgres is lost",
      () =>
        rehearseSections("lost-database.md", ["postgres-lost"], async (runbook, machine) => {
          const { environment } = machine;
          await machine.usePostgres(postgres());
          await machine.useBucket(minio(), "lost-postgres");
          environment.PICO_STORAGE = "s3://picomq/pico";
          await machine.startNode("--node-id 2");
          await machine.append("/orders", "order 0");
          // The stop uploads the record, and the start mirrors that.
          await machine.node.stop();
          await machine.startNode("--node-id 2");
          await machine.append("/orders", "only in Postgres");
          await machine.node.stop("SIGKILL");

          await machine.usePostgres(postgres());
          machine.alias("postgres://pico@new-db/picomq", `${environment.PICO_META_URL}`);
          expect(await machine.run("pico serve")).toContain("pico restore with the same flags");
          expect(await machine.run("pico restore")).toContain("pass --force");
          await runbook.followNext("postgres-lost");

          expect(await machine.run("pico doctor --wal s3://picomq/other")).toMatch(/^warn +stored data +the streams of node 2/m);
          expect(await machine.run("pico doctor")).toMatch(/^ok +stored data/m);
          await runbook.follow("postgres-lost");
          await machine.append("/orders", "order 1");
          expect(await machine.succeed("pico read /orders")).toBe("0\torder 0\n1\torder 1\n");
        }),
      RUNBOOK_MS_MAX,
    );
  });
});
