/** Holds a connection of `pg`, or a transaction of Drizzle, while a step fails. The pool has one connection, so a leak blocks the retry. */
import { expect, test } from "bun:test";
import { copyFileSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { installNpmPackages, installOnce } from "../e2e/interop/clients/install.ts";
import { MemoryNode } from "../support/memory-node.ts";
import { describeOnPostgres } from "../support/postgres.ts";
import { makeTemporaryFolder } from "../support/temporary-folder.ts";

const ROOT = join(import.meta.dir, "../..");
const PACKAGES = ["pg@8.23.1", "drizzle-orm@0.45.4"];
/** Allows for a first run, which installs the packages. */
const TEST_MS_MAX = 480_000;

describeOnPostgres("a worker whose handlers hold connections", (server) => {
  test(
    "goes on with defer or a transaction inside the step, and otherwise names the cause",
    async () => {
      await using folder = await makeTemporaryFolder();
      await using node = await MemoryNode.start();
      const packages = await installOnce(`pools-${Bun.hash(PACKAGES.join()).toString(36)}`, (staging) =>
        installNpmPackages(staging, PACKAGES),
      );
      symlinkSync(join(packages, "node_modules"), join(folder.path, "node_modules"));
      await Bun.build({ entrypoints: [join(ROOT, "src/client/index.ts")], outdir: folder.path, naming: "client.mjs", target: "node" });
      const page = readFileSync(join(ROOT, "docs/reference/workflows.md"), "utf8");
      const [, example] = /^```js\n(const connection = [\s\S]*?)^```$/m.exec(page) ?? [];
      writeFileSync(join(folder.path, "example.mjs"), `export async function withDefer({ job, pool, ship }) {\n${example}}`);
      copyFileSync(join(import.meta.dir, "held-connections.mjs"), join(folder.path, "main.mjs"));

      const env = { PATH: process.env.PATH, PICO_ENDPOINT: node.pico, DATABASE_URL: server().url() };
      const warning = expect.stringMatching(/ s outside steps.*finally blocks have not run.*job\.defer/);
      expect(await Bun.$`node main.mjs`.cwd(folder.path).env(env).json()).toEqual({
        withDefer: "succeeded",
        transactionInStep: "succeeded",
        withFinally: warning,
        withTimeout: warning,
        transactionAroundStep: warning,
      });
    },
    TEST_MS_MAX,
  );
});
