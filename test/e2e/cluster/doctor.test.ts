/** Runs `pico doctor` while a node is running, after it was killed, and while another node holds the ports. */
import { expect, test } from "bun:test";
import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { describeOnPostgres } from "../../support/postgres.ts";
import { PicoCommand } from "./pico-command.ts";
import { TestNode } from "./test-node.ts";

const TEST_MS = 60_000;

function doctor(node: TestNode, dataDirectory = node.dataDirectory, ...flags: readonly string[]) {
  const { ports } = node;
  const listeners = [
    "--listen",
    `127.0.0.1:${ports.pico}`,
    "--ds-listen",
    `127.0.0.1:${ports.durableStreams}`,
    "--admin-listen",
    `127.0.0.1:${ports.admin}`,
    "--no-kafka",
  ];
  return PicoCommand.run(["doctor", "--data-dir", dataDirectory, ...listeners, ...flags]);
}

/** Returns the owner and modification time of each state file. */
function filesOf(directory: string): string[] {
  const names = readdirSync(directory, { recursive: true, encoding: "utf8" }).sort();
  return names
    .map((name) => `${name} ${statSync(join(directory, name)).uid} ${statSync(join(directory, name)).mtimeMs}`)
    .filter((line) => !line.startsWith("meta.db-shm"));
}

test(
  "passes next to a running node without disturbing it, and reports its ports as in use for another data directory",
  async () => {
    await using node = await TestNode.create();
    await node.start();
    await node.create("/s");
    const { exitCode, output, errors } = await doctor(node);
    expect([exitCode, errors]).toEqual([0, expect.stringMatching(/^pico serve can run here(, \d+ warnings?)?\n$/)]);
    expect(output).not.toContain("\u001b");
    for (const line of output.trimEnd().split("\n")) expect(line).toMatch(/^(ok|warn) {2,4}\S/);
    expect(output).toMatch(new RegExp(`^ok +lock .* a node runs on .*: process ${node.process.pid};`, "m"));
    expect(output.match(/is in use by a pico node, and a node is running on this data/g)).toHaveLength(3);
    expect(output).toMatch(/^ok +database .*schema version 1/m);
    expect((await node.append("/s", "on")).status).toBe(200);

    const elsewhere = await doctor(node, join(node.folder, "elsewhere"));
    expect(elsewhere.exitCode).toBe(1);
    expect(elsewhere.output.match(/^fail .*is in use by a pico node that runs on other data; .*listen$/gm)).toHaveLength(3);
  },
  TEST_MS,
);

test(
  "detects a node whose WAL is not in a directory by the lock on its id",
  async () => {
    const flags = ["--storage", "1@mem://objects", "--wal", "2@mem://wal"];
    await using node = await TestNode.create();
    await node.start(...flags);
    const { exitCode, output } = await doctor(node, node.dataDirectory, ...flags);
    expect(exitCode).toBe(0);
    expect(output.match(/is in use by a pico node, and a node is running on this data/g)).toHaveLength(3);
    const { output: ofAnother } = await doctor(node, node.dataDirectory, ...flags, "--node-id", "2");
    expect(ofAnother.match(/is in use by a pico node that runs on other data/g)).toHaveLength(3);
  },
  TEST_MS,
);

describeOnPostgres("on Postgres, where no lock file identifies a node,", (server) => {
  test(
    "doctor and startup both warn about an advertised address that other nodes cannot reach",
    async () => {
      await using node = await TestNode.create();
      const flags = [
        "--data-dir",
        node.dataDirectory,
        "--no-admin",
        "--insecure-allow-remote",
        "--listen",
        "0.0.0.0:0",
        "--ds-listen",
        "[::]:0",
      ];
      const url = server().url(await server().makeDatabase());
      const unadvertised = await PicoCommand.run(["doctor", ...flags, "--meta-url", url]);
      expect(unadvertised.output).toMatch(
        /^warn +advertised address .*http:\/\/0\.0\.0\.0:0 \(--http-address\).*http:\/\/\[::\]:0 \(--ds-http-address\)/m,
      );
      const advertised = ["--http-address", "http://10.0.0.1:4437", "--ds-http-address", "http://10.0.0.1:4438"];
      const named = await PicoCommand.run(["doctor", ...flags, "--meta-url", url, ...advertised]);
      expect(named.output).not.toContain("advertised address");
      // The database does not exist, so startup fails before the node listens.
      const started = await PicoCommand.run(["serve", ...flags, "--meta-url", server().url("none")]);
      expect([started.exitCode, started.errors]).toEqual([1, expect.stringContaining("(--ds-http-address)")]);
    },
    TEST_MS,
  );

  test(
    "doctor identifies the running node by its database and id, and only warns if there is no admin listener to query",
    async () => {
      const locationsIn = (database: string) => [
        "--meta-url",
        server().url(database),
        "--wal",
        `2@${server().url(database)}?allowUnsafe=true`,
      ];
      const flags = locationsIn(await server().makeDatabase());
      await using node = await TestNode.create();
      await node.start(...flags);
      const { exitCode, output } = await doctor(node, node.dataDirectory, ...flags);
      expect(output.match(/^ok .*is in use by a pico node, and a node is running on this data/gm)).toHaveLength(3);
      expect(exitCode).toBe(0);

      await using other = await TestNode.create();
      const otherFlags = locationsIn(await server().makeDatabase());
      await other.start(...otherFlags);
      for (const locations of [[...flags, "--node-id", "2"], otherFlags, locationsIn(await server().makeDatabase())]) {
        const elsewhere = await doctor(node, node.dataDirectory, ...locations);
        expect(elsewhere.output.match(/^fail .*is in use by a pico node that runs on other data/gm)).toHaveLength(3);
      }
      const withoutAdmin = await doctor(node, node.dataDirectory, ...flags, "--no-admin");
      expect(withoutAdmin.output.match(/^warn .*is in use by a pico node, which may be this one/gm)).toHaveLength(2);
      expect(withoutAdmin.exitCode).toBe(0);
    },
    TEST_MS,
  );
});

test(
  "after a kill, reports that the next start recovers, and changes no file",
  async () => {
    await using node = await TestNode.create();
    await node.start();
    await node.create("/s");
    const { pid } = node.process;
    await node.process.kill();
    const before = filesOf(node.dataDirectory);
    const { exitCode, output, errors } = await doctor(node);
    expect([exitCode, errors]).toEqual([0, expect.stringMatching(/as far as checked.*; not checked: the WAL segments/)]);
    expect(output).toMatch(new RegExp(`^ok +lock +process ${pid} did not shut down cleanly; .*the next start recovers`, "m"));
    expect(output.match(/ is free$/gm)).toHaveLength(3);
    expect(filesOf(node.dataDirectory)).toEqual(before);
    await node.start();
    expect((await node.append("/s", "on")).status).toBe(200);
    expect(await node.process.stop()).toBe(0);
    expect((await doctor(node)).output).toMatch(/^ok +lock +no node runs on /m);
  },
  TEST_MS,
);
