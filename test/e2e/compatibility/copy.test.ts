/** `pico copy` between this version and 0.5.0, which lacks its route. */
import { expect, test } from "bun:test";
import { Server } from "../../cli/copy/servers.ts";
import { ANY_PORTS } from "../../support/child-server.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { startServer } from "./checkout.ts";
import { extractRelease, isReleaseThere, RELEASES } from "./release.ts";

const TEST_MS_MAX = 300_000;

test.skipIf(!isReleaseThere())(
  "0.5.0 can be copied from, and as a target is told to upgrade before anything is created",
  async () => {
    await using folder = await makeTemporaryFolder();
    using release = await extractRelease(RELEASES.find(({ name }) => name === "0.5.0")?.commit);
    await using served = await startServer(release.checkout, ["--data-dir", folder.path, ...ANY_PORTS]);
    await using node = await MemoryNode.start();
    const released = new Server(served.pico);
    const current = new Server(node.pico);
    await released.succeed("create", "/orders", "--partitions", "2", "--retention", "7d");
    await released.append("/orders?partition=1", "a=1", "b=2");

    await current.succeed("copy", "/orders", "--from", released.url);
    expect(await current.records("/orders?partition=1")).toEqual(await released.records("/orders?partition=1"));
    expect(await current.json("GET", "/_streams/orders")).toMatchObject(await released.json("GET", "/_streams/orders"));

    const refused = await released.pico(["copy", "/orders", "--from", current.url, "--as", "/back"]);
    expect(refused).toMatchObject({ exitCode: 1, errors: expect.stringContaining("is too old to receive a copy; upgrade it") });
    expect((await released.request("HEAD", "/back")).status).toBe(404);
  },
  TEST_MS_MAX,
);
