import { expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { messageOf } from "../../../src/lib/errors.ts";
import { MIB } from "../../../src/lib/units.ts";
import { freePorts, NodeProcess } from "../../e2e/cluster/node-process.ts";
import { type ControlGroup, makeControlGroup } from "../../support/control-group.ts";
import { CURRENT_PROGRAM } from "../../support/pico-program.ts";

const LIMIT_BYTES = 240 * MIB;

/** Containers often cannot make control groups, even as root, so the test is skipped there in CI too. */
function tryControlGroup(): ControlGroup | null {
  try {
    return makeControlGroup(LIMIT_BYTES);
  } catch (error) {
    console.log(`skipped: no control group with a memory limit: ${messageOf(error)}`);
    return null;
  }
}

const group = tryControlGroup();

test.skipIf(group === null)("a node finds the limit of its control group, sizes itself by it, and warns that it is too low", async () => {
  await using cleanUp = new AsyncDisposableStack();
  const program = cleanUp.use(group)?.wrap(CURRENT_PROGRAM) ?? [];
  const directory = cleanUp.adopt(mkdtempSync(join(tmpdir(), "pico-limit-")), (path) => rmSync(path, { recursive: true }));
  const ports = await freePorts();
  const options = { program, ports, dataDirectory: join(directory, "data"), logPath: join(directory, "log") };
  const node = cleanUp.adopt(new NodeProcess(options), (each) => each.kill());
  await node.ready();

  const activity = await (await fetch(`http://127.0.0.1:${ports.admin}/admin/activity`)).json();
  expect(activity).toMatchObject({ memory: { limitBytes: LIMIT_BYTES }, backlog: { walBytesMax: 16 * MIB } });
  expect(node.logTail()).toContain("the limit of this container or service is 240.0 MiB, and a node needs 256.0 MiB");
});
