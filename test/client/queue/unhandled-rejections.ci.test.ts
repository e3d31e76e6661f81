/** The client ignores the unhandled rejections that it causes, and leaves the others to have their usual effect on the process. */
import { afterAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { Scene } from "./step-scene.ts";

const folder = await makeTemporaryFolder();
afterAll(() => folder[Symbol.asyncDispose]());

const entrypoints = [join(import.meta.dir, "../../../src/client/queue/core/unhandled-rejections.ts")];
for (const naming of ["first.mjs", "second.mjs"]) await Bun.build({ entrypoints, target: "node", outdir: folder.path, naming });
await Bun.build({
  entrypoints: [join(import.meta.dir, "../../../src/client/index.ts")],
  target: "node",
  outdir: folder.path,
  naming: "client.mjs",
});

/** The program loads two copies of the client, and each allows an error to go unhandled. */
async function run(command: string[], code: string, earlierCode = "") {
  const program = `
    import { allowUnhandledRejection, isJobInterruption } from "./first.mjs";
    import * as second from "./second.mjs";
    ${earlierCode};
    const halt = new Error("halt");
    allowUnhandledRejection(new Error("earlier"));
    second.allowUnhandledRejection(halt);
    ${code};
    setTimeout(() => console.log("alive"), 20);`;
  await Bun.write(join(folder.path, "program.mjs"), program);
  const { exitCode, stdout, stderr } = await Bun.$`${command} program.mjs`.cwd(folder.path).quiet().nothrow();
  return { exitCode, stdout: String(stdout), stderr: String(stderr) };
}

describe.each([
  ["Node", "node"],
  ["Bun", process.execPath],
])("under %s", (_name, runtime) => {
  test.each([
    ["is a halt", "Promise.reject(halt)"],
    ["has a halt as its cause", 'Promise.reject(new Error("wrapped", { cause: halt }))'],
    ["comes from Promise.any", "Promise.any([Promise.reject(halt)])"],
    ["is awaited later", "const later = Promise.reject(halt); setTimeout(() => later.catch(() => {}), 1)"],
  ])("a rejection that %s passes in silence", async (_what, code) => {
    expect(await run([runtime], code)).toEqual({ exitCode: 0, stdout: "alive\n", stderr: "" });
  });

  test.each([
    [[], 1, ""],
    [["--unhandled-rejections=warn"], 0, "alive\n"],
    [["--unhandled-rejections=warn-with-error-code"], 1, "alive\n"],
  ])("the program's own rejection has its usual effect with the flags %j", async (flags, exitCode, stdout) => {
    const ended = await run([runtime, ...flags], 'Promise.reject(new Error("mistake"))');
    expect(ended).toEqual({ exitCode, stdout, stderr: expect.stringContaining("mistake") });
  });

  test.each([
    [
      "never awaits fails the job, and not the process",
      "",
      { state: "dead", failedStep: "notify", error: expect.stringContaining("no luck") },
    ],
    ["catches only later lets the job succeed", "await notifying.catch(() => {})", { outcome: "succeeded" }],
  ])("a failed step in a function that the handler %s", async (_what, lastStatement, status) => {
    await using scene = await Scene.withJob({ attemptsMax: 1 });
    const code = `
      const { PicoClient } = await import("./client.mjs");
      const stop = new AbortController();
      const handler = async (message) => {
        stop.abort();
        const failing = message.step("notify", () => Promise.reject(new Error("no luck")));
        const notifying = (async () => await failing)();
        await message.step("ship", () => failing.catch(() => new Promise((resolve) => setTimeout(resolve, 50))));
        ${lastStatement};
      };
      await new PicoClient({ url: "${scene.node.url}" }).queue("jobs").work(handler, { signal: stop.signal })`;
    expect(await run([runtime], code)).toMatchObject({ exitCode: 0, stdout: "alive\n" });
    expect(await scene.job.describe()).toMatchObject(status);
  });

  test("a listener that the program has added with once still decides", async () => {
    const ended = await run([runtime], 'Promise.reject(new Error("mistake"))', 'process.once("unhandledRejection", () => {})');
    expect(ended).toEqual({ exitCode: 0, stdout: "alive\n", stderr: "" });
  });

  test("the program's own listener decides alone, and can tell the two apart", async () => {
    const listen = 'process.on("unhandledRejection", (error) => console.log(String(isJobInterruption(error))))';
    const ended = await run([runtime], `${listen}; Promise.reject(halt); Promise.reject(new Error("mistake"))`);
    expect(ended).toEqual({ exitCode: 0, stdout: "true\nfalse\nalive\n", stderr: "" });
  });
});
