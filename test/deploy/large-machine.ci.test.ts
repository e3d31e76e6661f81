/** Runs the command of `pico@.service` twice, on free ports. */
import { expect, test } from "bun:test";
import { join } from "node:path";
import { freePort } from "../../scripts/free-port.ts";
import { formatToken, generateToken } from "../../src/domain/auth/token-format.ts";
import { startNode } from "../../src/node/node.ts";
import { describeOnPostgres } from "../support/postgres.ts";
import { SeededRandom } from "../support/seeded-random.ts";
import { silentLog } from "../support/silent-log.ts";
import { makeTemporaryFolder } from "../support/temporary-folder.ts";
import { readShipped } from "./deploy-files.ts";
import { settingsOf, variablesFrom } from "./launch.ts";

describeOnPostgres("the systemd template", (server) => {
  test("its instances form a cluster, on the ports that the guide names", async () => {
    await using folder = await makeTemporaryFolder();
    await using nodes = new AsyncDisposableStack();
    const token = formatToken(generateToken("root", new SeededRandom(1)));
    const shared = {
      PICO_META_URL: server().url(),
      PICO_WAL: "meta?allowUnsafe=true",
      PICO_STORAGE: `1@file://${join(folder.path, "objects")}`,
      PICO_AUTH_BOOTSTRAP_TOKEN: token,
    };
    const ports = new Map<string, number>();
    for (const instance of ["11", "12"]) {
      const unit = readShipped("deploy/systemd/pico@.service").replaceAll("%i", instance).replaceAll("/var/lib", folder.path);
      const variables = { ...variablesFrom(unit.match(/(?<=^Environment=).*/gm) ?? []), ...shared };
      const [, command = ""] = /^ExecStart=\S+ (.*)/m.exec(unit) ?? [];
      for (const port of command.match(/\d{5}/g) ?? []) ports.set(port, await freePort());
      const words = command.replaceAll(/\$\{LISTEN_HOST\}:(\d+)/g, (_, port) => `127.0.0.1:${ports.get(port)}`).split(" ");
      nodes.adopt(
        await startNode(await settingsOf(words, variables), silentLog, new AbortController().signal),
        async (node) => void (await node.stop()),
      );
    }
    expect(ports.size).toBe(8);
    for (const port of ports.keys().take(4)) expect(readShipped("docs/operate/systemd.md")).toContain(port);
    const headers = { authorization: `Bearer ${token}`, "content-type": "text/plain" };
    const urlAt = (port: string): string => `http://127.0.0.1:${ports.get(port)}/orders`;
    expect((await fetch(urlAt("14411"), { method: "PUT", headers })).status).toBe(201);
    expect((await fetch(urlAt("14412"), { headers, redirect: "manual" })).headers.get("location")).toStartWith(urlAt("14411"));
  }, 120_000);
});
