/** Runs the three-node walkthrough verbatim, on a real Postgres, a real MinIO and free ports. */
import { expect, test } from "bun:test";
import { chmodSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { freePort } from "../../scripts/free-port.ts";
import { freePorts } from "../e2e/cluster/node-process.ts";
import { RUNTIME_SETTINGS } from "../support/clean-environment.ts";
import { describeOnMinio } from "../support/minio.ts";
import { CURRENT_PROGRAM_IN_SHELL } from "../support/pico-program.ts";
import { describeOnPostgres } from "../support/postgres.ts";
import { makeTemporaryFolder } from "../support/temporary-folder.ts";

const root = dirname(dirname(import.meta.dir));
const walkthrough = readFileSync(join(root, "examples/three-nodes.sh"), "utf8");
const OUTPUT_MARK = /^#> ?/;

describeOnPostgres("the three-node walkthrough", (server) => {
  describeOnMinio("with a bucket", (minio) => {
    test("prints the output that its comments show", async () => {
      await using folder = await makeTemporaryFolder();
      const program = join(folder.path, "pico");
      writeFileSync(program, `#!/bin/sh\nexec ${CURRENT_PROGRAM_IN_SHELL} "$@"\n`);
      chmodSync(program, 0o755);
      // The documented ports may be in use. The first node uses defaults, so its ports are set through the environment.
      const [first, second, third] = [await freePorts(), await freePorts(), await freePorts()];
      const ports: readonly (readonly [string, number])[] = [
        ["9090", first.admin],
        ["4447", second.pico],
        ["4448", second.durableStreams],
        ["9082", second.admin],
        ["4457", third.pico],
        ["4458", third.durableStreams],
        ["9083", third.admin],
        ["9092", await freePort()],
        ["9093", await freePort()],
        ["9094", await freePort()],
      ];
      const script = ports.reduce((text, [from, to]) => text.replaceAll(new RegExp(`\\b${from}\\b`, "g"), String(to)), walkthrough);
      const shell = Bun.spawn(["bash", "-c", `set -m\ntrap 'kill $(jobs -p) 2>/dev/null; wait' EXIT\n${script}`], {
        cwd: folder.path,
        env: {
          ...RUNTIME_SETTINGS,
          ...minio().environment,
          AWS_ENDPOINT_URL: minio().endpoint,
          PATH: `${folder.path}:${process.env.PATH ?? ""}`,
          HOME: folder.path,
          PICO_META_URL: server().url(),
          // The test server runs without fsync.
          PICO_WAL: "meta?allowUnsafe=true",
          PICO_STORAGE: "s3://picomq",
          PICO_ENDPOINT: `http://127.0.0.1:${first.pico}`,
          PICO_ADMIN_ENDPOINT: `http://127.0.0.1:${first.admin}`,
          PICO_LISTEN: `127.0.0.1:${first.pico}`,
          PICO_DS_LISTEN: `127.0.0.1:${first.durableStreams}`,
          PICO_ADMIN_LISTEN: `127.0.0.1:${first.admin}`,
        },
        stdio: ["ignore", "pipe", "pipe"],
      });
      const [output, stderr] = await Promise.all([shell.stdout.text(), shell.stderr.text()]);
      const expected = walkthrough
        .split("\n")
        .filter((line) => OUTPUT_MARK.test(line))
        .map((line) => line.replace(OUTPUT_MARK, ""));
      const records = expected.filter((line) => line.includes("\t"));
      expect(output.trimEnd().split("\n")).toEqual(records);
      for (const line of expected) if (!records.includes(line)) expect(stderr.split("\n")).toContain(line);
    }, 180_000);
  });
});
