import { expect, test } from "bun:test";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { messageOf } from "../../../src/lib/errors.ts";
import { MIB } from "../../../src/lib/units.ts";
import { freePorts, NodeProcess } from "../../e2e/cluster/node-process.ts";
import { ANY_PORTS, ChildServer } from "../../support/child-server.ts";
import { RUNTIME_SETTINGS } from "../../support/clean-environment.ts";
import { type ControlGroup, makeControlGroup } from "../../support/control-group.ts";
import { eventually } from "../../support/eventually.ts";
import { CURRENT_PROGRAM } from "../../support/pico-program.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";

const LIMIT_BYTES = 240 * MIB;
/** The test runner's settings trade memory for CPU time, so a node under a real limit runs without them. */
const UNTUNED_PROGRAM = ["env", ...Object.keys(RUNTIME_SETTINGS).map((name) => `--unset=${name}`), ...CURRENT_PROGRAM];

/** Containers often cannot make control groups, even as root, so the test is skipped there in CI too. */
function tryControlGroup(): ControlGroup | null {
  try {
    return makeControlGroup(LIMIT_BYTES);
  } catch (error) {
    console.log(`skipped: no control group with a memory limit: ${messageOf(error)}`);
    return null;
  }
}

function runtimeLimitOf(processId: number): string | null {
  return /BUN_JSC_forceRAMSize=(\d+)/.exec(readFileSync(`/proc/${processId}/environ`, "utf8"))?.[1] ?? null;
}

const group = tryControlGroup();

test.skipIf(group === null)("a node finds the limit of its control group, sizes itself by it, and warns that it is too low", async () => {
  await using cleanUp = new AsyncDisposableStack();
  const program = cleanUp.use(group)?.wrap(UNTUNED_PROGRAM) ?? [];
  const directory = cleanUp.adopt(mkdtempSync(join(tmpdir(), "pico-limit-")), (path) => rmSync(path, { recursive: true }));
  const ports = await freePorts();
  const options = { program, ports, dataDirectory: join(directory, "data"), logPath: join(directory, "log") };
  const node = cleanUp.adopt(new NodeProcess(options), (each) => each.kill());
  await node.ready();

  const activity = await (await fetch(`http://127.0.0.1:${ports.admin}/admin/activity`)).json();
  expect(activity).toMatchObject({ memory: { limitBytes: LIMIT_BYTES }, backlog: { walBytesMax: 16 * MIB } });
  expect(node.logTail()).toContain("the limit of this container or service is 240.0 MiB, and a node needs 256.0 MiB");
  expect(runtimeLimitOf(node.pid)).toBe(String(LIMIT_BYTES));
});

test.skipIf(process.platform !== "linux").each([
  ["is passed to the runtime", 'exec "$@"', String(512 * MIB)],
  ["does not replace the operator's value for the runtime", 'exec env BUN_JSC_forceRAMSize=999999999 "$@"', "999999999"],
  ["is only named in a warning if passing it would close an inherited file", 'exec "$@" 7> lock', null],
])(
  "--memory-limit %s",
  async (_, script, runtimeLimit) => {
    await using folder = await makeTemporaryFolder();
    await using cleanUp = new AsyncDisposableStack();
    const command = ["sh", "-c", script, "sh", ...CURRENT_PROGRAM, "serve", ...ANY_PORTS, "--memory-limit", "512MiB"];
    const node = cleanUp.adopt(new ChildServer(command, { workingDirectory: folder.path }), (each) => each.kill());
    await node.addresses();
    await eventually(() => node.errors.includes("node ready"));
    expect(runtimeLimitOf(node.pid)).toBe(runtimeLimit);
    expect(node.errors.includes(`BUN_JSC_forceRAMSize=${512 * MIB}`)).toBe(runtimeLimit === null);
    expect(await node.stop()).toBe(0);
  },
  120_000,
);
