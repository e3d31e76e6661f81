/**
 * The packed packages in ordinary applications and under their test runners. These tests need the npm registry.
 *
 * The name of this file sorts after `install.test.ts`, so that it can use the tarballs from there.
 */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { version } from "../../../package.json";
import { eventually } from "../../support/eventually.ts";
import { IS_LONG_RUN, inLongRun } from "../../support/long-run.ts";
import { installBun, OLDEST_BUN_VERSION } from "../../support/other-bun.ts";
import { WAIT_MS_MAX } from "../compatibility/checkout.ts";
import { CHECKOUT, createMachine, installInto, type Machine, QUICK_TSC, TSC } from "./install.ts";
import { installNestjsExample } from "./nestjs-example.ts";

setDefaultTimeout(600_000);

const TOOLS = ["publint@0.3.25", ...inLongRun("@arethetypeswrong/cli@0.18.5")];
const SCENARIO = readFileSync(join(import.meta.dir, "fixtures/scenario.js"), "utf8");
const [SCENARIO_HELPERS = "", ...SCENARIO_TESTS] = SCENARIO.split(/^(?=test\()/m);
/** The tests of the scenario that depend most on the runner. In CI, only Jest runs the others too. */
const RUNNER_SPECIFIC_TESTS = SCENARIO_TESTS.filter((source) => /^test\(".*(with fake timers|lets the runner exit)/.test(source));
const TEST_MS_MAX = 120_000;

let scratch: string;
let machine: Machine;
let tarballs: string;
/** The NestJS example. It has both packages and Jest, so the other tests use it as their project too. */
let project: string;

beforeAll(async () => {
  scratch = mkdtempSync(join(tmpdir(), "pico-applications-"));
  machine = createMachine(scratch);
  ({ project, tarballs } = await installNestjsExample(machine, scratch));
});

afterAll(() => rmSync(scratch, { recursive: true, force: true }));

const tarballOf = (name: string): string => join(tarballs, `${name}-${version}.tgz`);

/** With the example's own settings, Jest compiles the sources a second time. */
const TESTED_FORMS = [
  { form: "its build", flags: ["--config", JSON.stringify({ rootDir: "dist", transform: {}, testTimeout: TEST_MS_MAX })] },
  ...inLongRun({ form: "its sources", flags: [] }),
];

test.each(TESTED_FORMS)("the NestJS example compiles, and passes its tests from $form", async ({ flags }) => {
  await machine.mustRun(["npm", "run", "build"], project);
  expect(await machine.mustRun(["npm", "test", "--", ...flags], project)).toMatch(/Tests: +5 passed, 5 total/);
});

test("picomq-client installs alone in under 2 MB, with types that need no other package", async () => {
  const alone = join(scratch, "client alone");
  await installInto(machine, alone, [tarballOf("picomq-client")]);
  const home = join(alone, "node_modules/picomq-client");
  expect(readdirSync(join(alone, "node_modules")).filter((name) => !name.startsWith("."))).toEqual(["picomq-client"]);
  expect(readdirSync(home).sort()).toEqual(["LICENSE", "README.md", "dist", "package.json"]);
  expect(readFileSync(join(home, "README.md"), "utf8")).toBe(readFileSync(join(CHECKOUT, "src/client/README.md"), "utf8"));
  const sizes = [...new Bun.Glob("**").scanSync(home)].map((file) => statSync(join(home, file)).size);
  expect(sizes.reduce((sum, size) => sum + size)).toBeLessThan(2_000_000);

  const source = `
    import { PicoClient } from "picomq-client";
    const queue = new PicoClient({ url: "http://127.0.0.1:1" }).queue<{ to: string }>("mail");
    // @ts-expect-error: this compiles only if the package has real types.
    export const misuse = () => queue.send({ to: 1 });
    console.log(queue.name);`;
  const files = ["consumer.mts", "consumer.cts"];
  for (const file of files) writeFileSync(join(alone, file), source);
  await machine.mustRun([...QUICK_TSC, ...files, "--strict", "--module", "node16", "--lib", "es2022,dom,esnext.disposable"], alone);
  for (const runtime of ["node", process.execPath]) {
    for (const file of ["consumer.mjs", "consumer.cjs"]) expect(await machine.mustRun([runtime, file], alone)).toBe("mail\n");
  }
});

describe("package linters", () => {
  let tools: string;

  beforeAll(async () => {
    tools = join(scratch, "linters");
    await installInto(machine, tools, ["--ignore-scripts", ...TOOLS]);
  });

  // Both packages have the same build of the client.
  test.each(["picomq", ...inLongRun("picomq-client")])("publint finds no problem in %s", async (name) => {
    expect(await machine.mustRun(["node_modules/.bin/publint", "--strict", tarballOf(name)], tools)).toContain("All good");
  });

  // In CI, the tests that run `tsc` cover the same ways to resolve the types.
  if (!IS_LONG_RUN) return;

  test.each(["picomq", "picomq-client"])("attw finds no problem in %s", async (name) => {
    expect(await machine.mustRun(["node_modules/.bin/attw", "--no-definitely-typed", tarballOf(name)], tools)).toContain(
      "No problems found",
    );
  });
});

test("a package has one class for import and require, and its errors are instances of the other's", async () => {
  const source = `
    import { createRequire } from "node:module";
    const names = ["picomq/client", "picomq-client"];
    const builds = [...names.map((name) => createRequire(import.meta.url)(name)), ...(await Promise.all(names.map((name) => import(name))))];
    const classes = builds.map((build) => build.PermanentError);
    console.log(new Set(classes).size, classes.every((thrown) => classes.every((caught) => new thrown() instanceof caught)));`;
  writeFileSync(join(project, "builds.mjs"), source);
  expect(await machine.mustRun(["node", "builds.mjs"], project)).toBe("2 true\n");
});

test("the declarations compile with Node's types alone, without the DOM's and without skipLibCheck", async () => {
  writeFileSync(join(project, "without-dom.mts"), 'import "picomq-client"; import "picomq/client"; import "picomq/testing";');
  const flags = ["--strict", "--module", "nodenext", "--lib", "es2022", "--types", "node", "--noEmit"];
  await machine.mustRun([...TSC, "without-dom.mts", ...flags], project);
});

test("with moduleResolution node10, await using works, and the node's client has the type of either package's", async () => {
  const source = `
    import type { PicoClient as FullClient } from "picomq/client";
    import { startPico } from "picomq/testing";
    import type { PicoClient as LightClient } from "picomq-client";
    async function main(): Promise<void> {
      await using pico = await startPico();
      const clients: [FullClient, LightClient] = [pico.client, pico.client];
      console.log((await clients[1].queue("mail").create()).isNew);
    }
    void main();`;
  writeFileSync(join(project, "typed.ts"), source);
  const flags = ["--strict", "--target", "es2022", "--module", "commonjs", "--moduleResolution", "node10", "--types", "node"];
  await machine.mustRun([...TSC, "typed.ts", ...flags, "--skipLibCheck"], project);
  expect(await machine.mustRun(["node", "typed.js"], project)).toBe("true\n");
});

interface Runner {
  readonly name: string;
  readonly file: string;
  /** The names that the file imports from each of the runner's modules. */
  readonly imports: Readonly<Record<string, string>>;
  /** Defines what the scenario needs besides. Fake timers start in 1970, so that a delay on their clock would be over already. */
  readonly header: string;
  readonly command: readonly string[];
  /** Matches what the runner prints if this many tests have passed. */
  readonly summary: (count: number) => RegExp;
}

const timersOf = (api: string): string => `
  const useFakeTimers = () => ${api}.useFakeTimers({ now: 0 });
  const useRealTimers = () => ${api}.useRealTimers();`;

const NODE_TEST = {
  imports: { "node:test": "mock, test" },
  header: "const useFakeTimers = () => mock.timers.enable({ now: 0 }); const useRealTimers = () => mock.timers.reset();",
  command: ["node", "--test", "--test-reporter=tap"],
  summary: (count: number) => new RegExp(`# pass ${count}\n`),
};

function bunRunner(name: string, executable: string): Runner {
  return {
    name,
    file: "bun.test.mjs",
    imports: { "bun:test": "jest, test" },
    header: timersOf("jest"),
    command: [executable, "test", `--timeout=${TEST_MS_MAX}`],
    summary: (count) => new RegExp(` ${count} pass\n`),
  };
}

const RUNNERS: readonly Runner[] = [
  {
    name: "Jest",
    file: "jest.test.cjs",
    imports: {},
    header: timersOf("jest"),
    command: ["node_modules/.bin/jest", "--config", JSON.stringify({ testTimeout: TEST_MS_MAX, fakeTimers: { enableGlobally: true } })],
    summary: (count) => new RegExp(`Tests: +${count} passed, ${count} total`),
  },
  {
    name: "Vitest",
    file: "vitest.test.mjs",
    imports: {},
    header: timersOf("vi"),
    command: ["node", join(CHECKOUT, "node_modules/vitest/vitest.mjs"), "run", "--globals", "--no-color", `--testTimeout=${TEST_MS_MAX}`],
    summary: (count) => new RegExp(`Tests +${count} passed \\(${count}\\)`),
  },
  { name: "node:test with ES modules", file: "node.test.mjs", ...NODE_TEST },
  ...inLongRun({ name: "node:test with CommonJS", file: "node.test.cjs", ...NODE_TEST }),
  bunRunner("bun test", process.execPath),
  ...(IS_LONG_RUN ? [bunRunner("bun test of the oldest Bun", await installBun(OLDEST_BUN_VERSION))] : []),
];

describe.each([...RUNNERS])("picomq/testing under $name", (runner) => {
  /** Writes the test file, and runs it with a temporary directory of its own. */
  function start(body: string) {
    const imports = {
      ...runner.imports,
      "node:assert": "strict as assert",
      "picomq/testing": "startPico",
      "picomq-client": "isStreamError, PermanentError, PicoClient",
    };
    const lines = Object.entries(imports).map(([module, names]) =>
      runner.file.endsWith(".cjs")
        ? `const { ${names.replace(" as", ":")} } = require("${module}");`
        : `import { ${names} } from "${module}";`,
    );
    writeFileSync(join(project, runner.file), [...lines, runner.header, body].join("\n"));
    const temporary = mkdtempSync(join(scratch, "temporary-"));
    const child = Bun.spawn([...runner.command, `./${runner.file}`], {
      cwd: project,
      env: { ...machine.environment, TMPDIR: temporary, NO_COLOR: "1" },
      stdio: ["ignore", "pipe", "pipe"],
      detached: true,
      timeout: 2 * TEST_MS_MAX,
    });
    const output = Promise.all([child.stdout.text(), child.stderr.text()]).then((texts) => texts.join(""));
    const dataDirectories = (): string[] => readdirSync(temporary).filter((name) => name.startsWith("pico-testing-"));
    return { child, output, temporary, dataDirectories };
  }

  const runsEverything = IS_LONG_RUN || runner.name === "Jest";

  test("runs jobs, and leaves nothing behind", async () => {
    const tests = runsEverything ? SCENARIO_TESTS : RUNNER_SPECIFIC_TESTS;
    const { child, output, dataDirectories } = start([SCENARIO_HELPERS, ...tests].join(""));
    expect(await output).toMatch(runner.summary(runsEverything ? 4 : 2));
    expect(await child.exited).toBe(0);
    await eventually("the data is removed", async () => dataDirectories().length === 0, WAIT_MS_MAX);
  });

  if (!runsEverything) return;

  test("kill -9 of the runner's process group leaves no node and no data", async () => {
    const { child, output, temporary, dataDirectories } = start(`
      test("hangs", async () => {
        useRealTimers();
        const pico = await startPico();
        const { renameSync, writeFileSync } = process.getBuiltinModule("node:fs");
        writeFileSync(process.env.TMPDIR + "/url.new", pico.url);
        renameSync(process.env.TMPDIR + "/url.new", process.env.TMPDIR + "/url");
        await new Promise((resolve) => setTimeout(resolve, ${TEST_MS_MAX}));
      });`);
    await eventually("the node is ready", async () => existsSync(join(temporary, "url")) || child.exitCode !== null, WAIT_MS_MAX);
    if (child.exitCode !== null) throw new Error(await output);
    const url = readFileSync(join(temporary, "url"), "utf8");
    expect([(await fetch(url)).status, dataDirectories().length]).toEqual([200, 1]);

    process.kill(-child.pid, "SIGKILL");
    await eventually("the data is removed", async () => dataDirectories().length === 0, WAIT_MS_MAX);
    await expect(fetch(url)).rejects.toThrow();
  });
});
