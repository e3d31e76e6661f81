/** Runs each row of "Coming from Celery" on a real Celery with a real Redis, and on a node. A row's check is the pytest test of its name. */
import { beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { startRedis } from "../../../bench/lib/redis.ts";
import { allowSkip } from "../../support/allow-skip.ts";
import { installPythonEnvironment } from "../../support/python-environment.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";

setDefaultTimeout(600_000);

const ROOT = join(import.meta.dir, "../../..");
const CHECKS = ["test_sending.py", "test_retries.py", "test_working.py", "test_workflows.py"].flatMap(checksIn);
const skipReason = Bun.which("redis-server") === null ? allowSkip("redis-server is missing") : null;

function checksIn(file: string): [subject: string, testId: string][] {
  const functions = readFileSync(join(import.meta.dir, file), "utf8").matchAll(/^def test_(\w+)/gm);
  return Array.from(functions, ([, name = ""]) => [name.replaceAll("_", " "), `${file}::test_${name}`]);
}

test("each row of the page has a check", () => {
  const page = readFileSync(join(ROOT, "docs/guides/celery.md"), "utf8");
  const rows = Array.from(page.matchAll(/^\| (?!to \||---)(.+?) \|/gm), ([, subject]) => subject);
  expect(rows).toEqual(CHECKS.map(([subject]) => subject));
});

describe.skipIf(skipReason !== null)("the row", () => {
  let python = "";

  beforeAll(async () => {
    python = await installPythonEnvironment(join(ROOT, ".cache/celery"), join(import.meta.dir, "requirements.txt"));
  });

  test.each(CHECKS)("%j is true", async (_, testId) => {
    await using folder = await makeTemporaryFolder();
    await using redis = await startRedis([]);
    // Nothing else is inherited, because a variable such as CELERY_BROKER_URL would override the broker.
    const environment = {
      PATH: process.env.PATH,
      PYTHONPATH: `${join(ROOT, "clients/python/src")}:${import.meta.dir}`,
      PICO_EXECUTABLE: join(ROOT, "dist/pico"),
      REDIS_URL: `redis://127.0.0.1:${redis.port}`,
      NOTES_DIRECTORY: folder.path,
    };
    const plugins = ["-p", "picomq_client.testing.plugin", "-p", "no:cacheprovider"];
    const pytest = Bun.$`${python} -m pytest --quiet --tb=short ${plugins} ${testId}`.cwd(import.meta.dir).env(environment);
    const { exitCode, stdout, stderr } = await pytest.quiet().nothrow();
    expect(exitCode, `${stdout}${stderr}`).toBe(0);
  });
});
