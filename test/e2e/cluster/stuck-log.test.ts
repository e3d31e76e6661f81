/** Runs a server whose log pipe is open but not being read, as with a stuck log shipper or Ctrl-S on a terminal. */
import { expect, test } from "bun:test";
import { closeSync, constants, openSync, readSync, writeSync } from "node:fs";
import { eventually } from "../../support/eventually.ts";
import { TestNode } from "./test-node.ts";

/** Creates a full pipe with both ends open. */
function stuckPipe(path: string): { readNow(): string; close(): void } {
  const { exitCode } = Bun.spawnSync(["mkfifo", path]);
  if (exitCode !== 0) throw new Error(`mkfifo ${path} failed`);
  const pipe = openSync(path, constants.O_RDWR | constants.O_NONBLOCK);
  for (let size = 4096; size >= 1; size = Math.floor(size / 16)) {
    try {
      for (;;) writeSync(pipe, Buffer.alloc(size, "."));
    } catch {
      // This size does not fit, but a smaller one may.
    }
  }
  return {
    readNow() {
      const buffer = Buffer.alloc(1024 * 1024);
      try {
        return buffer.toString("utf8", 0, readSync(pipe, buffer));
      } catch {
        return "";
      }
    },
    close: () => closeSync(pipe),
  };
}

test("a server whose log pipe is full starts, serves and stops, and writes the buffered lines once the pipe is read", async () => {
  await using node = await TestNode.create();
  const pipe = stuckPipe(node.logPath);
  try {
    const first = node.spawn("--log-level", "debug");
    await eventually("the node is ready", async () => (await node.admin("/ready").catch(() => null))?.status === 200);
    await node.create("/a");
    expect((await node.append("/a", "x")).status).toBe(200);
    expect(await first.stop()).toBe(0);

    const second = node.spawn();
    await eventually("the node is ready again", async () => (await node.admin("/ready").catch(() => null))?.status === 200);
    let text = "";
    await eventually("the buffered lines arrive", async () => {
      text += pipe.readNow();
      return text.includes("serving on");
    });
    expect(await second.stop()).toBe(0);
    text += pipe.readNow();
    expect(text.replace(/^\.+/, "").trimEnd().split("\n").at(-1)).toContain("stopping the node");
  } finally {
    pipe.close();
  }
}, 180_000);
