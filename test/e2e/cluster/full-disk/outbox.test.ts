import { expect } from "bun:test";
import { startPostgres } from "../../../../scripts/postgres.ts";
import { Application } from "../../../services/outbox/application.ts";
import { eventually } from "../../../support/eventually.ts";
import { fillDisk } from "../../../support/small-disk.ts";
import { diskTest } from "./disk-test.ts";
import { SmallNode } from "./small-node.ts";

const test = await diskTest("tmpfs");

test("the outbox's rows wait on a full disk, and are appended once there is space", async () => {
  const server = await startPostgres(null, ["fsync=off"]);
  try {
    await using application = await Application.create(server);
    await using small = await SmallNode.create(128);
    await small.node.start("--outbox", application.url, "--outbox-allow", "/events");
    await small.node.create("/events");
    await small.whenReserved();
    const filler = fillDisk(small.disk);
    await eventually("appends are rejected", async () => JSON.parse((await small.node.admin("/ready")).body.toString()).stalled);
    await application.insert("/events", ["one", "two"]);
    await eventually("the wait is logged", async () => (await Bun.file(small.node.logPath).text()).includes("are waiting"));
    expect((await application.rows()).map(({ error }) => error)).toEqual([null, null]);
    filler.free();
    await eventually("the outbox is drained", () => application.isDrained());
    const response = await fetch(`http://127.0.0.1:${small.node.ports.pico}/events`);
    expect(await response.json()).toMatchObject([{ body: "one" }, { body: "two" }]);
  } finally {
    await server.stop();
  }
});
