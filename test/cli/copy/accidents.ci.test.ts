/** `pico copy` from a backup, run by someone who has not read the runbooks. */
import { describe, expect, setDefaultTimeout, test } from "bun:test";
import { inLongRun } from "../../support/long-run.ts";
import { DAY_MS, ELASTIC_TOPIC, fails, QUEUE, STREAM, setUp, succeeds, TOPIC } from "./mail-site.ts";
import { remedyOf } from "./servers.ts";

setDefaultTimeout(180_000);

describe.each([ELASTIC_TOPIC, ...inLongRun(STREAM, TOPIC)])("with $kind as a queue's source", (shape) => {
  test("--append brings back the leased, delayed and ready jobs, and not one that was cancelled and corrected", async () => {
    await using site = await setUp(shape);
    await site.createQueue();
    await site.send("leased");
    await site.receive(1);
    await site.send("delayed", { delayMs: DAY_MS });
    const { ref } = await site.send("wrong", { id: "invoice" });
    await site.server.json("DELETE", `${QUEUE}/messages/${ref}`);
    await site.send("corrected", { id: "invoice" });
    const archive = await site.backUp();
    await site.purge();
    await site.trim();
    expect(await site.copy(archive, "--append")).toMatchObject(succeeds("left out 1 job that had ended"));
    await site.server.follow(remedyOf(await site.copy(archive), "To run its records again"));
    expect(await site.server.bodies("/mail")).toEqual(["leased", "delayed", "corrected"]);
    expect(await site.receive(9)).toMatchObject([{ body: "leased" }, { body: "corrected" }]);
  });

  test.each(["older", "newer"])("overlapping generations append each job once, the %s first", async (first) => {
    await using site = await setUp(shape);
    await site.createQueue();
    for (const body of ["1", "2"]) await site.send(body);
    const archives = [await site.backUp()];
    await site.server.payloads.trim(`/mail${shape.part}`, 1);
    await site.send("3");
    archives.push(await site.backUp());
    await site.purge();
    await site.trim();
    if (first === "newer") archives.reverse();
    expect(await site.copy(archives[0], "--append")).toMatchObject(succeeds("appended 2 records"));
    expect(await site.copy(archives[1], "--append")).toMatchObject(succeeds("left out 1 offset that an earlier run"));
    expect((await site.ready()).sort()).toEqual(["1", "2", "3"]);
  });

  test("a refusal offers nothing that would run a log as jobs", async () => {
    await using site = await setUp(shape);
    await site.createQueue({ trim: false });
    await site.send("1");
    const archive = await site.backUp();
    expect((await site.copy(archive)).errors.match(/^To \w+/gm)).toEqual(["To copy"]);
    await site.server.succeed("delete", "/mail");
    const end = await site.copy(archive);
    expect(end.errors.match(/^To \w+/gm)).toEqual(["To bring", "To copy"]);
    await site.server.follow(remedyOf(end, "To bring it back"));
    expect(await site.server.bodies("/mail")).toEqual(["1"]);
  });
});

describe("--append to a queue", () => {
  test("fails while the source has trimmed only jobs from before the purge, and completes afterwards", async () => {
    await using site = await setUp();
    await site.createQueue();
    for (const body of ["finished", "purged"]) await site.send(body);
    await site.server.json("POST", `${QUEUE}/settle`, { ack: [(await site.receive(1))[0].receipt] });
    const archive = await site.backUp();
    await site.server.payloads.trim("/mail", 1);
    await site.purge();
    expect(await site.copy(archive, "--append")).toMatchObject(fails("has purged jobs whose records /mail has not trimmed yet"));
    await site.trim();
    expect(await site.copy(archive, "--append")).toMatchObject({ exitCode: 0 });
    expect(await site.ready()).toEqual(["purged"]);
  });

  test("fails for a backup from after the purge, which does not hide the jobs of an earlier one", async () => {
    await using site = await setUp();
    await site.createQueue();
    await site.send("purged");
    const good = await site.backUp();
    await site.purge();
    const untrimmed = await site.backUp();
    await site.send("later");
    const later = await site.backUp();
    await site.trim();
    expect(await site.copy(await site.backUp(), "--append")).toMatchObject(fails("has no records of /mail"));
    expect(await site.copy(untrimmed, "--append")).toMatchObject(fails("has no unfinished job"));
    for (const archive of [later, good]) expect(await site.copy(archive, "--append")).toMatchObject(succeeds("appended 1 record"));
    expect(await site.ready()).toEqual(["later", "purged"]);
  });

  test("brings back the dead letters of an earlier backup after those of a later one, and none that was discarded", async () => {
    await using site = await setUp();
    await site.createQueue();
    await site.send("first");
    const { ref } = await site.send("discarded");
    await site.rejectAll();
    await site.server.json("DELETE", `${QUEUE}/messages/${ref}`);
    const earlier = await site.backUp();
    await site.server.json("POST", `${QUEUE}/purge`, { dead: true });
    await site.trim("/mail/dead");
    await site.send("second");
    await site.rejectAll();
    for (const from of [await site.backUp(), earlier])
      await site.server.succeed("copy", "/mail/dead", "--from", from, "--as", "/mail", "--append");
    expect(await site.ready()).toEqual(["second", "first"]);
  });

  test("fails if a redriven job has no record in the source, and finds it among the dead letters", async () => {
    await using site = await setUp();
    await site.createQueue();
    await site.send("redriven");
    await site.rejectAll();
    await site.trim();
    await site.server.json("POST", `${QUEUE}/redrive`);
    await site.send("plain");
    const archive = await site.backUp();
    await site.purge();
    await site.trim();
    expect(await site.copy(archive, "--append")).toMatchObject(fails("1 unfinished job with no record in /mail"));
    await site.server.succeed("copy", "/mail/dead", "--from", archive, "--as", "/mail", "--append");
    expect(await site.ready()).toEqual(["plain", "redriven"]);
  });

  test("is neither offered nor accepted for workflows without --repeat-steps", async () => {
    await using site = await setUp();
    await site.createQueue();
    await site.send("customer");
    const [{ ref, receipt }] = await site.receive(1);
    await site.server.json("POST", `${QUEUE}/messages/${ref}/steps`, {
      receipt,
      from: 0,
      step: { type: "step", name: "charge", value: 7 },
    });
    const archive = await site.backUp();
    await site.purge();
    await site.trim();
    expect((await site.copy(archive)).errors).not.toContain("--append");
    expect(await site.copy(archive, "--append")).toMatchObject(fails("would repeat their finished steps"));
    expect(await site.copy(archive, "--append", "--repeat-steps")).toMatchObject(succeeds("appended 1 record"));
  });

  test("brings back a backlog of several pages", async () => {
    await using site = await setUp();
    await site.createQueue({ ordered: true });
    await site.server.append("/mail", ...Array.from({ length: 5000 }, (_, at) => `k${at % 50}=${at}`));
    await site.server.json("POST", `${QUEUE}/settle`, { ack: (await site.receive(10)).slice(3).map(({ receipt }) => receipt) });
    const archive = await site.backUp();
    await site.purge();
    await site.trim();
    expect(await site.copy(archive, "--append")).toMatchObject(succeeds("appended 4993 records to /mail\nleft out 7 jobs"));
  });

  test("names the other readers of the source", async () => {
    await using site = await setUp();
    await site.createQueue();
    await site.send("1");
    await site.server.succeed("group", "reset", "audit", "/mail", "--to", "end");
    const archive = await site.backUp();
    await site.trim();
    expect(await site.copy(archive, "--append")).toMatchObject(succeeds("even if it has had them: queue mail, group audit"));
  });

  test("says so if the queue has not been created again", async () => {
    await using site = await setUp();
    await site.createQueue();
    await site.send("1");
    const archive = await site.backUp();
    await site.server.succeed("queue", "delete", "mail", "--keep-source");
    await site.server.succeed("delete", "/mail");
    const flags = "--source /mail --trim on";
    expect(await site.copy(archive, "--append")).toMatchObject(succeeds(`there is no queue mail here; create it with ${flags}`));
    await site.server.succeed("queue", "create", "mail", ...flags.split(" "));
  });
});

describe.each([TOPIC, ...inLongRun(STREAM)])("a copy of $kind", (shape) => {
  const unit = `/mail${shape.part}`;

  test.each([
    { words: [], position: 2 },
    { words: ["--append"], position: 0 },
  ])("with the flags $words moves a group back that has committed its old position to the empty one", async ({ words, position }) => {
    await using site = await setUp(shape);
    await site.server.append(unit, "1", "2");
    const archive = await site.backUp();
    await site.server.succeed("delete", "/mail");
    await site.create();
    await site.server.json("PUT", "/_groups/billing/offsets", { offsets: { [unit]: { position: 3 } } });
    expect(await site.copy(archive, ...words)).toMatchObject(succeeds("group billing was beyond the end"));
    expect(await site.server.json("GET", "/_groups/billing/offsets")).toMatchObject({ offsets: { [unit]: { position } } });
  });

  test("fails if the backup is from after the accident, but brings back one that was empty", async () => {
    await using site = await setUp(shape);
    await site.server.append(unit, "since the delete");
    expect(await site.copy(await site.backUp())).toMatchObject(fails("so it restores nothing"));
    await site.trim();
    const empty = await site.backUp();
    expect(await site.copy(empty, "--as", "/old")).toMatchObject(fails("has no records of /mail"));
    await site.server.append(unit, "since the trim");
    expect(await site.copy(await site.backUp(), "--as", "/old")).toMatchObject(succeeds("had trimmed 1 offset before this backup"));
    await site.server.succeed("delete", "/mail");
    expect(await site.copy(empty)).toMatchObject(succeeds("has no records of /mail"));
  });

  test("says that retention is about to remove its records, and fails once it has", async () => {
    await using site = await setUp(shape);
    await site.server.json("POST", `/_sys/copy${unit}`, {
      from: 0,
      next: 1,
      records: [{ seq: 0, timestamp: Date.now() - 2 * DAY_MS, body: "old" }],
    });
    await site.server.json("PATCH", "/_streams/mail", { retentionMs: DAY_MS });
    const archive = await site.backUp();
    await site.server.succeed("delete", "/mail");
    expect(await site.copy(archive)).toMatchObject(succeeds("retention is about to remove records of /mail; to keep them"));
    await site.trim();
    expect(await site.copy(archive)).toMatchObject(fails("retention has removed the oldest records"));
    expect((await site.copy(archive, "--as", "/kept", "--no-retention")).output).toBe("copied 1 record to /kept, at their offsets\n");
  });
});
