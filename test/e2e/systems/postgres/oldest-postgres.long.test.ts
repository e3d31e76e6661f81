/** Follows the docs on the oldest Postgres that they allow. */
import { afterEach, beforeAll, beforeEach, expect, setDefaultTimeout, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { buildMinio } from "../../../../scripts/minio.ts";
import { ROOT } from "../../../../scripts/test-files.ts";
import { readShipped } from "../../../deploy/deploy-files.ts";
import { TestAuthority } from "../../../support/certificates.ts";
import { CheckedStream } from "../checked-stream.ts";
import { commandsOf, documentedBlock, fillIn, followWalkthrough } from "../documented-commands.ts";
import { describeAsRoot, SET_UP_MS_MAX, SYSTEM_TEST_MS_MAX } from "../requirements.ts";
import { runCommand } from "../run-command.ts";
import { Sandbox } from "../sandbox.ts";
import { installPostgres, type SandboxedPostgres, startMinio, startPostgres } from "../servers.ts";
import type { Shell } from "../shell.ts";

setDefaultTimeout(SYSTEM_TEST_MS_MAX);

const PAGE = "docs/operate/postgres.md";
const STANDBY_PAGE = "docs/operate/postgres-failover.md";
const VERSION = Number(/Use Postgres (\d+) or later/.exec(readShipped(PAGE))?.[1]);
const HOSTS = "127.0.0.1 localhost db.example.com db-1\n127.0.0.2 db-2\n";
/** These cover the statements of the command log and of the WAL. */
const CONTRACT_SUITES = ["./test/io/sql/postgres/postgres-store.ci.test.ts", "./test/engine/wal/stores/postgres.ci.test.ts"];
/** The tests that count the blocks that a statement touches read statistics that only Postgres 15 and later can flush on demand. */
const WITHOUT_BLOCK_COUNTS = "--test-name-pattern=^(?!.*touch.* blocks)";

describeAsRoot(`Postgres ${VERSION}`, ["ip", "curl", "micromamba"], () => {
  let sandbox: Sandbox;
  let postgres: SandboxedPostgres;
  let shell: Shell;

  beforeAll(() => Promise.all([installPostgres(VERSION), buildMinio()]), SET_UP_MS_MAX);
  beforeEach(async () => {
    sandbox = await Sandbox.create();
    writeFileSync(join(sandbox.directory, "hosts"), HOSTS);
    await sandbox.shell.run("mount --bind hosts /etc/hosts");
    postgres = await startPostgres(sandbox, VERSION);
    expect(await postgres.shell.run("psql --no-align --tuples-only -c 'SHOW server_version'")).toStartWith(`${VERSION}.`);
    shell = sandbox.shell.with({ variables: await startMinio(sandbox, ["picomq", "backups", "restored"]) });
  });
  afterEach(() => sandbox[Symbol.asyncDispose]());

  async function turnOnTls(authority: TestAuthority): Promise<void> {
    const { certPath, keyPath } = authority.issue({ names: "DNS:db.example.com" });
    await sandbox.shell.run(`
      install --owner nobody --mode 0600 ${certPath} postgres/primary/server.crt
      install --owner nobody --mode 0600 ${keyPath} postgres/primary/server.key`);
    await postgres.shell.run("psql -c 'ALTER SYSTEM SET ssl = on' -c 'SELECT pg_reload_conf()'");
    await postgres.shell.waitUntil("psql 'sslmode=require' -c 'SELECT 1'");
  }

  test("a node with a verified connection keeps its records through a kill, a full vacuum, a backup and a restore", async () => {
    using authority = new TestAuthority();
    await turnOnTls(authority);
    const trusting = shell.with({ variables: { PGSSLROOTCERT: authority.rootPath } });
    const serve = fillIn(documentedBlock(PAGE, "serve"), { BUCKET: "picomq" });
    const locations = serve.replace("pico serve ", "");
    await trusting.run(`pico doctor ${locations}`);

    const killed = await sandbox.start("pico", serve, trusting);
    await shell.waitUntilNodeIsReady();
    const stream = await CheckedStream.create(shell, "/orders");
    await killed.stop("KILL");
    const restarted = await sandbox.start("pico", serve, trusting);
    await shell.waitUntilNodeIsReady();
    await postgres.shell.waitUntil(`psql --set ON_ERROR_STOP=1 picomq <<'SQL'\n${documentedBlock(PAGE, "long-transactions")}\nSQL`);
    await stream.append(shell);
    await stream.expectComplete(shell);

    const [backUp = "", restore = ""] = commandsOf(documentedBlock("docs/operate/backup.md", "backup-restore"));
    await trusting.run(fillIn(backUp, { "pico backup": `pico backup ${locations}` }));
    expect(await restarted.stop("TERM")).toBe(0);
    await postgres.shell.run("psql -c 'CREATE DATABASE restored OWNER pico'");
    const newLocations = fillIn(locations, { "/picomq": "/restored" });
    await trusting.run(fillIn(restore, { "pico restore": `pico restore ${newLocations}` }));
    await sandbox.start("pico", `pico serve ${newLocations}`, trusting);
    await shell.waitUntilNodeIsReady();
    await stream.expectComplete(shell);
  });

  test("a node loses nothing in a failover to a synchronous standby, and needs no restart", async () => {
    const [copy = "", start = "", list = ""] = commandsOf(documentedBlock(STANDBY_PAGE, "standby"));
    await postgres.shell.run(`
      psql -c 'CREATE USER replicator REPLICATION'
      ${fillIn(copy, { DIRECTORY: "standby" })} --checkpoint fast
      echo "listen_addresses = 'db-2'" >> standby/postgresql.conf
      ${fillIn(start, { DIRECTORY: "standby" })} --log standby.log --timeout 600
      ${list}`);
    await postgres.shell.waitUntil("psql --no-align --tuples-only -c 'SELECT sync_state FROM pg_stat_replication' | grep -x sync");
    const serve = fillIn(documentedBlock(STANDBY_PAGE, "standby", 1), { "…": "--wal meta --storage s3://picomq" });
    const node = await sandbox.start("pico", serve, shell);
    await shell.waitUntilNodeIsReady();
    expect(node.readLog()).not.toContain("do not wait for a standby");
    const stream = await CheckedStream.create(shell, "/orders");

    await postgres.daemon.stop("QUIT");
    await postgres.shell.run("pg_ctl promote -D standby --timeout 600");
    await stream.append(shell);
    await stream.expectComplete(shell);
    expect(await node.stop("TERM")).toBe(0);
  });

  test("the three-node walkthrough prints what its comments show", async () => {
    const block = documentedBlock("docs/operate/cluster.md", "three-nodes");
    await followWalkthrough(sandbox.shell, `${block}\nkill $node2 $node3; wait`);
  });
});

describeAsRoot(`the contract suites on Postgres ${VERSION}`, ["micromamba"], () => {
  test("the command log and the WAL behave as on later versions", async () => {
    const env = { ...process.env, PICO_TEST_POSTGRES: await installPostgres(VERSION), CI: "true" };
    await runCommand([process.execPath, "test", "--timeout=300000", WITHOUT_BLOCK_COUNTS, ...CONTRACT_SUITES], { cwd: ROOT, env });
  });
});
