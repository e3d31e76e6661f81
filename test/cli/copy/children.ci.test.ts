/** What the commands say about parents and their children. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { DAY_MS, QUEUE, setUp, succeeds } from "./mail-site.ts";

setDefaultTimeout(180_000);

test("a waiting parent is listed with its call, which no signal, retry or copied child ends", async () => {
  await using site = await setUp();
  const { server } = site;
  await site.createQueue({ leaseMs: 600_000 });
  await site.send("parent");
  const [{ ref, receipt }] = await site.receive(1);
  const child = await site.send("child", { output: true, headers: [{ name: "pico-parent", value: ref }] });
  const archive = await site.backUp();
  const step = { type: "call", name: "bill", value: { queue: "mail", refs: [child.ref] } };
  await server.json("POST", `${QUEUE}/messages/${ref}/steps`, { receipt, from: 0, step });
  await server.json("POST", `${QUEUE}/settle`, { snooze: [{ receipt, delayMs: DAY_MS }] });

  const listed = await server.pico(["queue", "jobs", "mail", "--state", "delayed"]);
  const signalled = await server.pico(["queue", "signal", "mail", ref, "bill"]);
  const retried = await server.pico(["queue", "retry", "mail", ref]);
  await site.purge();
  await site.trim();
  const leavesCallOpen = { exitCode: 0, errors: expect.stringContaining('the call "bill" stays open') };
  expect({ listed, signalled, retried, copied: await site.copy(archive, "--append") }).toMatchObject({
    listed: succeeds("parent\t-\t-\t-\tcall\tbill\t-\n"),
    signalled: leavesCallOpen,
    retried: leavesCallOpen,
    copied: succeeds("no parent will hear of 1 child job"),
  });
});
