/** A response that breaks off for an expected reason fails for its client, and puts no stack trace among the log's lines of JSON. */
import { expect, test } from "bun:test";
import { readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { PicoClient } from "../../../src/client/index.ts";
import { MIB } from "../../../src/lib/units.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { TestNode } from "./test-node.ts";

const TEST_MS = 180_000;
/** Far more than the sockets buffer, so that the node cannot read all of it ahead of the client. */
const PAYLOAD_BYTES = 64 * MIB;

const urlOf = (node: TestNode) => `http://127.0.0.1:${node.ports.pico}`;

/** Stops the node first, so that its log is complete. */
async function stackFramesOf(node: TestNode) {
  await node.process.stop();
  const lines = readFileSync(node.logPath, "utf8").split("\n");
  return lines.filter((line) => /^\s+at /.test(line));
}

test(
  "the owner of a relayed event stream is killed",
  async () => {
    await using folder = await makeTemporaryFolder();
    await using owner = await TestNode.create();
    await using other = await TestNode.create();
    const flagsOf = (nodeId: number) => [
      ...["--meta-url", `sqlite:${join(folder.path, "meta.db")}`, "--storage", `-2@file://${join(folder.path, "objects")}`],
      ...["--wal", `-3@file://${join(folder.path, `wal-${nodeId}`)}`, "--node-id", String(nodeId), "--routing", "proxy"],
    ];
    await owner.start(...flagsOf(1));
    // A node without slots is given no stream.
    await other.start(...flagsOf(2), "--slots", "0");
    await owner.create("/events");
    await owner.append("/events", "first");
    const response = await fetch(`${urlOf(other)}/events?seq=0&live=sse`);
    expect(response.status).toBe(200);

    await owner.process.kill();
    await expect(response.text()).rejects.toThrow();
    expect(await stackFramesOf(other)).toEqual([]);
  },
  TEST_MS,
);

test(
  "a payload is deleted while it is downloaded",
  async () => {
    await using node = await TestNode.create();
    await node.start();
    const stream = new PicoClient({ url: urlOf(node) }).stream("/scans");
    await stream.ensure();
    await stream.appendPayload(new Uint8Array(PAYLOAD_BYTES));
    const [path] = /\/_sys\/[^"]+/.exec(String((await node.read("/scans")).body)) ?? [];
    const [file = ""] = node.files("objects");

    const response = await fetch(urlOf(node) + path);
    expect(response.status).toBe(200);
    rmSync(file);
    await expect(response.bytes()).rejects.toThrow();
    expect(await stackFramesOf(node)).toEqual([]);
  },
  TEST_MS,
);
