/**
 * Installs the Python client as a user would, and runs its tests against the executable.
 *
 *   bun test/e2e/python/run.ts oldest|newest [ARGUMENT OF PYTEST...]
 *
 * The oldest Python gets the oldest urllib3, and installs from a git URL. The newest installs the wheel of a release.
 */
import { cpSync, existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { buildWheel } from "../../../scripts/release/wheel.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { closeSuite } from "../../support/test-report.ts";
import { installEnvironment, mustRun, PACKAGE_DIRECTORY, PYTHON_VERSIONS, pipInstall, run } from "./environments.ts";

const [age, ...pytestArguments] = process.argv.slice(2);
if (age !== "oldest" && age !== "newest") throw new Error(`unknown Python ${age}; pass oldest or newest`);

process.exit(await main(age));

async function main(age: keyof typeof PYTHON_VERSIONS): Promise<number> {
  await using scratch = await makeTemporaryFolder();
  const python = await installEnvironment(age, PYTHON_VERSIONS[age]);
  const source = age === "oldest" ? await commitPackage(scratch.path) : await buildWheel(scratch.path);
  await pipInstall(python, ["--force-reinstall", "--no-deps", source]);
  await mustRun([python, "-m", "pip", "check"]);

  const reportPath = join(scratch.path, "report.xml");
  const options = ["--quiet", "-p", "no:cacheprovider", `--basetemp=${join(scratch.path, "tests")}`, `--junitxml=${reportPath}`];
  const exitCode = await run([python, "-m", "pytest", ...options, ...pytestArguments], PACKAGE_DIRECTORY);
  const report = existsSync(reportPath) ? readFileSync(reportPath, "utf8") : "";
  const countOf = (name: string): number => Number(new RegExp(`<testsuite [^>]*\\b${name}="(\\d+)"`).exec(report)?.[1] ?? 0);
  const failed = countOf("failures") + countOf("errors");
  const passed = countOf("tests") - failed - countOf("skipped");
  return closeSuite(passed, exitCode === 0 ? failed : Math.max(1, failed), countOf("skipped"));
}

/** Commits the package as it is now to a new repository, and returns the URL that the guide shows. */
async function commitPackage(scratch: string): Promise<string> {
  const repository = join(scratch, "picomq");
  cpSync(PACKAGE_DIRECTORY, join(repository, "clients/python"), { recursive: true, filter: (path) => !/(_cache|__pycache__)$/.test(path) });
  const git = ["git", "-c", "user.name=test", "-c", "user.email=test@localhost", "-c", "commit.gpgsign=false"];
  await mustRun([...git, "init", "--quiet"], repository);
  await mustRun([...git, "add", "."], repository);
  await mustRun([...git, "commit", "--quiet", "--message", "the client"], repository);
  return `git+file://${repository}#subdirectory=clients/python`;
}
