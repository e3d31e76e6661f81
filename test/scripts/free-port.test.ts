import { expect, test } from "bun:test";
import { join } from "node:path";
import { freePort } from "../../scripts/free-port.ts";

/** Without claims, two processes that each take this many of the 14,000 ports would share about 18. */
const PORT_COUNT = 500;

test("another process never gets a port that this one was given, although nothing listens there", async () => {
  const ours = new Set();
  for (let count = 0; count < PORT_COUNT; count++) ours.add(await freePort());
  expect(ours.size).toBe(PORT_COUNT);

  const program = `
    const { freePort } = await import(process.env.FREE_PORT_MODULE);
    const ports = [];
    while (ports.length < ${PORT_COUNT}) ports.push(await freePort());
    console.log(JSON.stringify(ports));`;
  const env = { ...process.env, FREE_PORT_MODULE: join(import.meta.dir, "../../scripts/free-port.ts") };
  const other = Bun.spawn([process.execPath, "--eval", program], { env });
  const theirs = await other.stdout.json();
  expect(await other.exited).toBe(0);
  expect(theirs).toHaveLength(PORT_COUNT);
  expect(theirs.filter((port) => ours.has(port))).toEqual([]);
});
