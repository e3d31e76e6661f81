/** Follows the pages on systemd and nightly backups in a booted Debian. Each test continues from the one before. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { CheckedStream } from "../checked-stream.ts";
import { documentedBlock, followBlock } from "../documented-commands.ts";
import { describeAsRoot, SET_UP_MS_MAX, SYSTEM_TEST_MS_MAX } from "../requirements.ts";
import { Sandbox } from "../sandbox.ts";
import { startMinio, startPostgres } from "../servers.ts";
import type { Shell, Variables } from "../shell.ts";
import { Guest } from "./guest.ts";

setDefaultTimeout(SYSTEM_TEST_MS_MAX);

const PAGE = "docs/operate/systemd.md";
const AS_PICO = "runuser -u pico --";

describeAsRoot("systemd", ["ip", "curl", "pgrep", "apt-get", "micromamba"], () => {
  let sandbox: Sandbox;
  let guest: Guest;
  let token: string;
  let stream: CheckedStream;

  beforeAll(async () => {
    sandbox = await Sandbox.create();
    await Guest.install(sandbox);
    guest = await Guest.boot(sandbox);
  }, SET_UP_MS_MAX);
  afterAll(() => sandbox[Symbol.asyncDispose]());

  function client(variables: Variables = {}): Shell {
    return guest.shell.with({ variables: { PICO_TOKEN: token, ...variables } });
  }

  async function writeSettings(settings: Variables): Promise<void> {
    const lines = Object.entries(settings).map(([name, value]) => `${name}=${value}`);
    await guest.shell.run(`install -D --mode 0600 /dev/stdin /etc/pico/pico.env <<'END'\n${lines.join("\n")}\nEND`);
  }

  async function countBackups(): Promise<number> {
    const list = await guest.shell.run(`cd / && ${AS_PICO} pico backup --to /var/lib/pico-backup --list --max-age 26h`);
    return list.match(/\d{4}-\S+Z(?= {2})/g)?.length ?? 0;
  }

  test("the unit starts a node that requires the first token", async () => {
    token = await followBlock(guest.shell, documentedBlock(PAGE, "install-service"));
    stream = await CheckedStream.create(client(), "/orders");
    await stream.expectComplete(client());
    expect(await guest.shell.run("curl --silent --output /dev/null --write-out '%{http_code}' http://127.0.0.1:4437/orders")).toBe("401");
  });

  test("a killed node is restarted with its records, and a stopped one exits with 0", async () => {
    await guest.shell.run("systemctl kill --signal KILL pico");
    await guest.waitFor("pico", "NRestarts", "1");
    await guest.shell.waitUntilNodeIsReady();
    await stream.append(client());
    await stream.expectComplete(client());
    await guest.shell.run("systemctl stop pico");
    expect([await guest.show("pico", "Result"), await guest.show("pico", "ExecMainStatus")]).toEqual(["success", "0"]);
  });

  test("an invalid setting leaves the service failed, instead of restarting it", async () => {
    await writeSettings({ PICO_LISTEN: "no such address" });
    await guest.shell.run("systemctl start pico");
    await guest.waitFor("pico", "ActiveState", "failed");
    expect(await guest.show("pico", "ExecMainStatus")).toBe("2");
    await guest.shell.run("rm /etc/pico/pico.env && systemctl start pico");
    await guest.shell.waitUntilNodeIsReady();
  });

  test("the backup service makes the first backup of the running node", async () => {
    await followBlock(guest.shell, documentedBlock("docs/operate/backup.md", "with-systemd"));
    expect(await countBackups()).toBeGreaterThanOrEqual(1);
  });

  test("after a reboot the node is back, and the timer makes the backup that it missed", async () => {
    await stream.append(client());
    await guest.shell.run("systemctl stop pico-backup.timer && touch --date '2 days ago' /var/lib/systemd/timers/stamp-pico-backup.timer");
    const countBefore = await countBackups();
    await guest.powerOff();
    guest = await Guest.boot(sandbox);
    await guest.shell.waitUntilNodeIsReady();
    await stream.expectComplete(client());
    await guest.waitFor("pico-backup", "ExecMainExitTimestampMonotonic", "[1-9][0-9]*");
    expect(await guest.show("pico-backup", "Result")).toBe("success");
    expect(await countBackups()).toBeGreaterThan(countBefore);
  });

  test("that backup restores the records and the token", async () => {
    await guest.shell.run(`
      systemctl stop pico
      find /var/lib/pico -mindepth 1 -delete
      cd / && ${AS_PICO} pico restore --from /var/lib/pico-backup --data-dir /var/lib/pico
      systemctl start pico`);
    await guest.shell.waitUntilNodeIsReady();
    await stream.expectComplete(client());
  });

  test("the template runs three nodes as a cluster", async () => {
    await guest.shell.run("systemctl disable --now pico pico-backup.timer");
    await startPostgres(sandbox, 17);
    token = await guest.shell.run("pico auth generate");
    await writeSettings({
      ...(await startMinio(sandbox, ["picomq"])),
      PICO_META_URL: "postgres://pico:PASSWORD@127.0.0.1/picomq",
      PICO_WAL: "meta",
      PICO_STORAGE: "s3://picomq",
      PICO_AUTH_BOOTSTRAP_TOKEN: token,
    });
    await followBlock(guest.shell, documentedBlock(PAGE, "start-nodes"));
    for (const adminPort of [19011, 19012, 19013]) await guest.shell.waitUntilNodeIsReady(adminPort);
    const shared = await CheckedStream.create(client({ PICO_ENDPOINT: "http://127.0.0.1:14411" }), "/shared");
    await guest.shell.run("systemctl stop pico@11");
    await shared.append(client({ PICO_ENDPOINT: "http://127.0.0.1:14412" }));
    await shared.expectComplete(client({ PICO_ENDPOINT: "http://127.0.0.1:14413" }));
  });
});
