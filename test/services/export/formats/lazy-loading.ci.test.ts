import { expect, test } from "bun:test";
import { join } from "node:path";

/** Returns the file format libraries that a new process has loaded after running `code`. */
async function librariesAfter(code: string): Promise<string[]> {
  const child = Bun.spawn([process.execPath, "--eval", `${code}; console.log(Object.keys(require.cache).join("\\n"))`], {
    cwd: join(import.meta.dir, "../../../../src"),
    stdio: ["ignore", "pipe", "inherit"],
  });
  const modules = await child.stdout.text();
  expect(await child.exited).toBe(0);
  return ["papaparse", "hyparquet"].filter((name) => modules.includes(`node_modules/${name}`));
}

test("the program and the server load no file format library until one is needed", async () => {
  expect(await librariesAfter('await import("./cli/program.ts"); await import("./node/node.ts")')).toEqual([]);
  expect(await librariesAfter('await (await import("./services/export/formats/load-encoder.ts")).loadEncoder("parquet")')).toEqual([
    "hyparquet",
  ]);
}, 180_000);
