/** What `startPico` takes from its caller, and how its node fails and ends. */
import { expect, setDefaultTimeout, spyOn, test } from "bun:test";
import { existsSync, mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { PicoClient } from "../../src/client/index.ts";
import { startPico } from "../../src/testing/index.ts";
import { WAIT_MS_MAX } from "../e2e/compatibility/checkout.ts";
import { cleanEnvironment } from "../support/clean-environment.ts";
import { eventually } from "../support/eventually.ts";
import { makeTemporaryFolder } from "../support/temporary-folder.ts";

setDefaultTimeout(120_000);

const ROOT = join(import.meta.dir, "../..");

/** Runs a program that has imported `startPico`, in `directory`. Its temporary directory is `directory/tmp`. */
function runProgram(directory: string, code: string, variables: Record<string, string> = {}) {
  mkdirSync(join(directory, "tmp"));
  writeFileSync(join(directory, "main.ts"), `import { startPico } from ${JSON.stringify(join(ROOT, "src/testing/index.ts"))};\n${code}`);
  // Our own test steps run with `--no-orphans`. A program that inherited that would kill the launcher before it could clean up.
  const { BUN_FEATURE_FLAG_NO_ORPHANS: _noOrphans, ...environment } = cleanEnvironment();
  return Bun.spawn([process.execPath, "main.ts"], {
    cwd: directory,
    env: { ...environment, TMPDIR: join(directory, "tmp"), ...variables },
    stdio: ["ignore", "pipe", "inherit"],
  });
}

function isRunning(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch {
    return false;
  }
}

test("flags override the defaults, and the client uses the token", async () => {
  const generate = Bun.spawn([process.execPath, join(ROOT, "src/cli/main.ts"), "auth", "generate"], {
    env: cleanEnvironment(),
    stderr: "ignore",
  });
  const token = (await generate.stdout.text()).trim();
  await using pico = await startPico({ flags: ["--no-kafka", "--auth", "required", "--auth-bootstrap-token", token], token });
  expect(pico.kafkaAddress).toBe("");
  expect((await pico.client.queue("mail").create()).isNew).toBe(true);
  await expect(new PicoClient({ url: pico.url }).queue("mail").describe()).rejects.toMatchObject({ code: "unauthenticated" });
});

test("a data directory from the flags is relative to the caller, and is kept for the next node", async () => {
  await using folder = await makeTemporaryFolder();
  const code = `
    for (let run = 0; run < 2; run++) {
      await using pico = await startPico({ flags: ["--data-dir", "kept"] });
      console.log(String((await pico.client.queue("mail").create()).isNew));
    }`;
  expect(await runProgram(folder.path, code).stdout.text()).toBe("true\nfalse\n");
  expect(existsSync(join(folder.path, "kept/meta.db"))).toBe(true);
});

test("the caller's variables, .env and config file have no effect, and stop removes the data", async () => {
  await using folder = await makeTemporaryFolder();
  writeFileSync(join(folder.path, ".env"), "PICO_STORAGE=invalid://\n");
  writeFileSync(join(folder.path, "config.toml"), "not TOML [");
  const variables = { PICO_AUTH: "required", PICO_DATA_DIR: "mine", PICO_CONFIG: join(folder.path, "config.toml") };
  const code = `
    import { readdirSync } from "node:fs";
    const pico = await startPico();
    const { isNew } = await pico.client.queue("mail").create();
    const before = readdirSync("tmp").length;
    await pico.stop();
    console.log([isNew, before, readdirSync("tmp").length].join());`;
  expect(await runProgram(folder.path, code, variables).stdout.text()).toBe("true,1,0\n");
  expect(readdirSync(folder.path).sort()).toEqual([".env", "config.toml", "main.ts", "tmp"]);
});

test("the client ignores a mock of the global fetch", async () => {
  await using pico = await startPico();
  using mock = spyOn(globalThis, "fetch").mockRejectedValue(new Error("mocked"));
  const stream = pico.client.stream("/files");
  await stream.create();
  await stream.appendPayload(new Uint8Array(3));
  expect((await stream.head()).tail).toBe(1);
  expect(mock).not.toHaveBeenCalled();
});

test("kill -9 of the caller during the start leaves no data", async () => {
  await using folder = await makeTemporaryFolder();
  const caller = runProgram(folder.path, "await startPico(); await Bun.sleep(120_000);");
  const countDirectories = (): number => readdirSync(join(folder.path, "tmp")).length;
  await eventually("the directory exists", async () => countDirectories() === 1, WAIT_MS_MAX);
  caller.kill("SIGKILL");
  await eventually("the directory is removed", async () => countDirectories() === 0, WAIT_MS_MAX);
});

test("a failed start says why", async () => {
  using taken = Bun.listen({ hostname: "127.0.0.1", port: 0, socket: { data() {} } });
  const address = `127.0.0.1:${taken.port}`;
  await expect(startPico({ flags: ["--listen", address] })).rejects.toThrow(new RegExp(`did not start.*${address}.*in use`, "s"));
  await expect(startPico({ flags: ["--no-such-flag"] })).rejects.toThrow(/--no-such-flag.*exited with code 2/s);
  await expect(startPico({ timeoutMs: 1 })).rejects.toThrow("not ready after 1 ms");
});

test("stop rejects if the node has died", async () => {
  await using folder = await makeTemporaryFolder();
  const flags = ["--data-dir", folder.path];
  const pico = await startPico({ flags });
  // A second node on the same directory names the process of the first.
  const failure = await startPico({ flags }).catch(String);
  const pid = Number(/process (\d+) is using/.exec(String(failure))?.[1]);
  process.kill(pid, "SIGKILL");
  await eventually("the node is gone", async () => !isRunning(pid), WAIT_MS_MAX);
  await expect(pico.stop()).rejects.toThrow(/failed before it was stopped.*exited with SIGKILL/s);
});
