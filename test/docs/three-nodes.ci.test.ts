/** Runs the three-node walkthrough on a real Postgres and free ports. */
import { expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { freePorts } from "../e2e/cluster/node-process.ts";
import { documentedBlock, fillIn } from "../e2e/systems/documented-commands.ts";
import { RUNTIME_SETTINGS } from "../support/clean-environment.ts";
import { CURRENT_PROGRAM_IN_SHELL } from "../support/pico-program.ts";
import { describeOnPostgres } from "../support/postgres.ts";
import { makeTemporaryFolder } from "../support/temporary-folder.ts";

describeOnPostgres("the three-node walkthrough", (server) => {
  test("prints the output that its comments show", async () => {
    await using folder = await makeTemporaryFolder();
    writeFileSync(join(folder.path, "pico"), `#!/bin/sh\nexec ${CURRENT_PROGRAM_IN_SHELL} "$@"\n`, { mode: 0o755 });
    // The documented ports may be in use. The first node uses defaults, so its ports are set through the environment.
    const [first, second, third] = [await freePorts(), await freePorts(), await freePorts()];
    const ports = new Map([
      ["4437", first.pico],
      ["9090", first.admin],
      ["4447", second.pico],
      ["4448", second.durableStreams],
      ["9082", second.admin],
      ["4457", third.pico],
      ["4458", third.durableStreams],
      ["9083", third.admin],
    ]);
    const walkthrough = documentedBlock("docs/operate/cluster.md", "three-nodes");
    const onFreePorts = walkthrough.replaceAll(/\b\d{4}\b/g, (port) => String(ports.get(port) ?? port));
    const script = fillIn(onFreePorts, {
      "postgres://pico:PASSWORD@127.0.0.1:5432/picomq": server().url(),
      // The test server runs without fsync.
      "PICO_WAL=meta": "PICO_WAL='meta?allowUnsafe=true'",
    });
    const shell = Bun.spawn(["bash", "-c", `trap 'kill $(jobs -p) 2>/dev/null; wait' EXIT\n${script}`], {
      cwd: folder.path,
      env: {
        ...RUNTIME_SETTINGS,
        PATH: `${folder.path}:${process.env.PATH ?? ""}`,
        HOME: folder.path,
        PICO_ENDPOINT: `http://127.0.0.1:${first.pico}`,
        PICO_LISTEN: `127.0.0.1:${first.pico}`,
        PICO_DS_LISTEN: `127.0.0.1:${first.durableStreams}`,
        PICO_ADMIN_LISTEN: `127.0.0.1:${first.admin}`,
      },
      stdio: ["ignore", "pipe", "pipe"],
    });
    const [output, errors] = await Promise.all([shell.stdout.text(), shell.stderr.text()]);
    const expected = Array.from(walkthrough.matchAll(/^#> (.*)$/gm), ([, line]) => line);
    expect(output.trimEnd().split("\n"), errors).toEqual(expected);
  }, 180_000);
});
