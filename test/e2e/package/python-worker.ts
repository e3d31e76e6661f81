/** Runs the tests of `examples/python-worker`. `applications.test.ts` calls this, because it has packed and installed the package. */
import { join } from "node:path";
import { CHECKOUT, type Machine } from "./install.ts";

/** Uses the `pico` command that npm installed in `project`. Returns the output of unittest, and throws if a test fails. */
export async function testPythonWorker(machine: Machine, project: string): Promise<string> {
  // `python3` may be a version manager's script, which needs more than the machine's PATH has.
  const python = (await Bun.$`python3 -c ${"import sys; print(sys.executable)"}`.text()).trim();
  const environment = { ...machine.environment, PICO_COMMAND: Bun.$.escape(join(project, "node_modules/.bin/pico")) };
  const child = Bun.spawn([python, "-B", "-m", "unittest"], {
    cwd: join(CHECKOUT, "examples/python-worker"),
    env: environment,
    stdio: ["ignore", "inherit", "pipe"],
  });
  const [output, exitCode] = await Promise.all([child.stderr.text(), child.exited]);
  if (exitCode !== 0) throw new Error(`the tests of the Python worker exited with code ${exitCode}:\n${output}`);
  return output;
}
