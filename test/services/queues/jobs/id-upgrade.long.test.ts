/** The ids of the jobs that release 0.10.0 has stored, which kept no index of them. */
import { expect, test } from "bun:test";
import { join } from "node:path";
import { PicoClient } from "../../../../src/client/index.ts";
import { startServer, THIS_CHECKOUT } from "../../../e2e/compatibility/checkout.ts";
import { commitOf, extractRelease, isReleaseThere } from "../../../e2e/compatibility/release.ts";
import { ANY_PORTS } from "../../../support/child-server.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";

const TEST_MS = 300_000;
const HOUR_MS = 3_600_000;
const WINDOW_MS = 100;

/** Returns the reference of each job by its id. Their windows are over when it returns. */
async function writeJobs(checkout: string, url: string): Promise<Record<string, string>> {
  const released = await import(join(checkout, "src/client/index.ts"));
  const queue = new released.PicoClient({ url }).queue("jobs");
  await queue.create({ deduplicationMs: WINDOW_MS, leaseMs: HOUR_MS });
  const refs: Record<string, string> = {};
  const start = async (id: string): Promise<string> => {
    refs[id] = await queue.send(id, { id });
    return (await queue.receive({ max: 1, waitMs: 10_000 }))[0].receipt;
  };
  await queue.settle({ ack: [await start("finished")] });
  await queue.settle({ reject: [{ receipt: await start("redriven") }] });
  await queue.redrive();
  await queue.receive({ max: 1, waitMs: 10_000 });
  await queue.settle({ reject: [{ receipt: await start("dead") }] });
  await queue.settle({ snooze: [{ receipt: await start("sleeping"), delayMs: HOUR_MS }] });
  await start("twice");
  refs.delayed = await queue.send("delayed", { id: "delayed", delayMs: HOUR_MS });
  expect(await queue.describe()).toMatchObject({ dead: 1, delayed: 2, leased: 2 });
  await Bun.sleep(2 * WINDOW_MS);
  refs.twice = await queue.send("twice", { id: "twice" });
  return refs;
}

test.skipIf(!isReleaseThere())(
  "after an upgrade, an id leads to the unfinished or dead job that the release has stored, and no job that it has accepted is dropped",
  async () => {
    await using folder = await makeTemporaryFolder();
    using release = await extractRelease(commitOf("0.10.0"));
    const flags = ["--data-dir", join(folder.path, "data"), ...ANY_PORTS];
    let refs: Record<string, string>;
    {
      await using released = await startServer(release.checkout, flags);
      refs = await writeJobs(release.checkout, released.pico);
    }
    await using server = await startServer(THIS_CHECKOUT, flags);
    const queue = new PicoClient({ url: server.pico }).queue("jobs");
    const { finished: _, ...stored } = refs;
    const repeat = await queue.send("repeat", { id: "sleeping" });
    expect(await queue.job(repeat).describe()).toMatchObject({ duplicateOf: refs.sleeping });
    for (const [id, ref] of Object.entries(stored)) expect([id, (await queue.job({ id }).describe()).ref]).toEqual([id, ref]);
    expect(await queue.job({ id: "finished" }).cancel()).toBe(false);
    expect((await queue.receive({ max: 10 })).map(({ ref }) => ref)).toEqual([refs.twice]);
  },
  TEST_MS,
);
