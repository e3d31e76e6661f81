/** `pico copy` exits with 0 only if it did what its runbook promises, and names what it left out. */
import { describe, expect, setDefaultTimeout, test } from "bun:test";
import { QUEUE_LOOKAHEAD } from "../../../src/wire/queue-settings.ts";
import { inLongRun } from "../../support/long-run.ts";
import { DAY_MS, ELASTIC_TOPIC, fails, QUEUE, STREAM, setUp, succeeds, TOPIC } from "./mail-site.ts";
import { remedyOf } from "./servers.ts";

setDefaultTimeout(180_000);

type Site = Awaited<ReturnType<typeof setUp>>;

async function deleteQueue({ server }: Site) {
  await server.succeed("queue", "delete", "mail", "--keep-source");
  await server.succeed("delete", "/mail");
}

async function sendAndCancel(site: Site) {
  await site.server.json("DELETE", `${QUEUE}/messages/${(await site.send("cancelled")).ref}`);
}

async function startWorkflow(site: Site) {
  await site.send("workflow");
  const [{ ref, receipt }] = await site.receive(1);
  await site.server.json("POST", `${QUEUE}/messages/${ref}/steps`, { receipt, from: 0, step: { type: "step", name: "charge", value: 7 } });
  return receipt;
}

describe.each([TOPIC, ...inLongRun(STREAM, ELASTIC_TOPIC)])("--append to a queue on $kind", (shape) => {
  test("fails each time if a later generation has passed over a job of this one", async () => {
    await using site = await setUp(shape);
    await site.createQueue();
    await site.send("0");
    const { ref } = await site.send("1");
    await site.send("2");
    const right = await site.backUp();
    await site.server.json("DELETE", `${QUEUE}/messages/${ref}`);
    const wrong = await site.backUp();
    await site.purge();
    await site.trim();
    for (const count of [2, 0]) {
      expect(await site.copy(wrong, "--append")).toMatchObject(succeeds(`appended ${count} records`));
      expect(await site.copy(right, "--append")).toMatchObject(fails("may lack some of 2 jobs"));
    }
    expect(await site.ready()).toEqual(["0", "2"]);
  });

  test("fails after a second purge, with a remedy that leaves cancelled jobs out", async () => {
    await using site = await setUp(shape);
    await site.createQueue();
    await site.send("wanted");
    await sendAndCancel(site);
    const archive = await site.backUp();
    await site.purge();
    await site.trim();
    await site.copy(archive, "--append");
    await site.purge();
    const end = await site.copy(archive, "--append");
    expect(end.errors).toContain("queue mail was purged after an earlier run");
    await site.server.follow(remedyOf(end, "To put"));
    expect(await site.server.bodies("/mail-again")).toEqual(["wanted"]);
  });
});

describe("--append of jobs", () => {
  test("goes by the queue that owns the dead letters, although another reads them", async () => {
    await using site = await setUp();
    await site.createQueue();
    await site.server.json("POST", `${QUEUE}/settle`, { reject: [{ receipt: await startWorkflow(site) }] });
    const { ref } = await site.send("discarded");
    await site.rejectAll();
    await site.server.json("DELETE", `${QUEUE}/messages/${ref}`);
    await site.server.json("PUT", "/_sys/queues/alerts", { source: "/mail/dead", trim: false });
    const words = ["copy", "/mail/dead", "--from", await site.backUp(), "--as", "/mail", "--append"];
    expect(await site.server.pico(words)).toMatchObject(fails("would repeat their finished steps"));
    await site.server.succeed(...words, "--repeat-steps");
    expect(await site.ready()).toEqual(["workflow"]);
  });

  test("refuses workflows and leaves out finished jobs before the queue is created again", async () => {
    await using site = await setUp();
    await site.createQueue();
    await startWorkflow(site);
    await sendAndCancel(site);
    const archive = await site.backUp();
    await deleteQueue(site);
    expect(await site.copy(archive, "--append")).toMatchObject(fails("would repeat their finished steps"));
    expect(await site.copy(archive, "--append", "--repeat-steps")).toMatchObject(succeeds("left out 1 job"));
    expect(await site.server.bodies("/mail")).toEqual(["workflow"]);
  });

  test("leaves out a finished job's duplicate that the queue had not read yet", async () => {
    await using site = await setUp();
    await site.createQueue();
    await site.send("original", { id: "x" });
    await site.server.json("POST", `${QUEUE}/settle`, { ack: [(await site.receive(1))[0].receipt] });
    for (let part = 0; part < 3; part++) await site.server.append("/mail", ...Array(QUEUE_LOOKAHEAD / 2).fill("job"));
    await site.send("duplicate", { id: "x" });
    const archive = await site.backUp();
    await site.purge();
    await site.trim();
    expect(await site.copy(archive, "--append")).toMatchObject(succeeds("left out 2 jobs"));
  });

  test("names the dead letters and the settings that a deleted queue has not got back", async () => {
    await using site = await setUp();
    await site.createQueue({ attemptsMax: 9, keyRateMax: 5, keepFinishedMs: 0, finishedJobs: "/finished" });
    await site.send("dead");
    await site.rejectAll();
    await site.send("ready");
    const archive = await site.backUp();
    await deleteQueue(site);
    await site.createQueue();
    const end = await site.copy(archive, "--append");
    expect(end.output).toContain("left out 1 dead letter of queue mail; to run them, copy /mail/dead");
    expect(end).toMatchObject(
      succeeds("other settings in the backup: attemptsMax=9, keyRateMax=5, keepFinishedMs=0, finishedJobs=/finished;"),
    );
  });

  test("keeps the priorities of jobs, and notes that their queue was fair", async () => {
    await using site = await setUp();
    await site.createQueue({ fair: true });
    await site.send("urgent", { priority: 9 });
    const archive = await site.backUp();
    await deleteQueue(site);
    await site.createQueue();
    expect(await site.copy(archive, "--append")).toMatchObject(succeeds("other settings in the backup: fair=true;"));
    expect(await site.jobs()).toMatchObject([{ body: "urgent", priority: 9 }]);
  });

  test("names a job that has become a dead letter since the backup", async () => {
    await using site = await setUp();
    await site.createQueue();
    const { ref } = await site.send("dies");
    const archive = await site.backUp();
    await site.rejectAll();
    await site.trim();
    expect(await site.copy(archive, "--append")).toMatchObject(succeeds(`pico queue cancel: ${ref}`));
  });
});

describe.each([STREAM, ...inLongRun(TOPIC)])("a copy of $kind", (shape) => {
  const unit = `/mail${shape.part}`;

  test("does not set the retention again that caused the accident", async () => {
    await using site = await setUp(shape);
    await site.server.append(unit, "lost", "kept");
    await site.server.json("PATCH", "/_streams/mail", { retentionMs: DAY_MS });
    await site.server.payloads.trim(unit, 1);
    const archive = await site.backUp();
    await site.server.json("PATCH", "/_streams/mail", { retentionMs: null });
    expect(await site.copy(archive)).toMatchObject(fails(`retentionMs=${DAY_MS}`));
    expect(await site.server.json("GET", "/_streams/mail")).toMatchObject({ retentionMs: null });
    await site.server.json("PATCH", "/_streams/mail", { retentionMs: DAY_MS / 2 });
    expect(await site.copy(archive)).toMatchObject(succeeds(`changed the settings of /mail: retentionMs=${DAY_MS}`));
  });

  test("fails if an earlier copy has the same tail, but lacks the oldest records", async () => {
    await using site = await setUp(shape);
    await site.server.append(unit, "0", "1");
    const whole = await site.backUp();
    await site.server.payloads.trim(unit, 1);
    const trimmed = await site.backUp();
    await site.server.succeed("delete", "/mail");
    await site.copy(trimmed);
    expect(await site.copy(whole, "--append")).toMatchObject(fails("may have begun after these"));
    expect(await site.copy(trimmed, "--append")).toMatchObject(succeeds("appended them all"));
  });

  test("names a hole between two generations in either order, and fills it from a third", async () => {
    await using site = await setUp(shape);
    const archives = [];
    for (const body of ["0", "1", "2"]) {
      await site.server.append(unit, body);
      archives.push(await site.backUp());
      await site.trim();
    }
    for (const first of [0, 2]) {
      const append = (at: number) => site.copy(archives[at], "--as", `/from-${first}`, "--append");
      await append(first);
      expect(await append(2 - first)).toMatchObject({ exitCode: 1, errors: expect.stringMatching(/offsets 1 to 1 .*append a backup/) });
      expect(await append(1)).toMatchObject(succeeds("appended 1 record"));
    }
  });

  test("succeeds under a new name if it never had records, or if its usual retention or its queue has removed them", async () => {
    await using site = await setUp(shape);
    const unused = await site.backUp();
    for (const words of [[], ["--append"]])
      expect(await site.copy(unused, "--as", "/a", ...words)).toMatchObject(succeeds("has no records"));
    await site.server.append(unit, "old");
    await site.server.json("PATCH", "/_streams/mail", { retentionMs: DAY_MS });
    await site.trim();
    const aged = await site.backUp();
    expect(await site.copy(aged, "--as", "/b")).toMatchObject(succeeds("had trimmed 1 offset"));
    await site.server.json("PATCH", "/_streams/mail", { retentionMs: null });
    expect(await site.copy(aged, "--as", "/c")).toMatchObject(fails("has no records"));
    await site.createQueue();
    expect(await site.copy(await site.backUp(), "--as", "/d")).toMatchObject(succeeds("has no records"));
  });
});

describe("a copy to a name that is in use", () => {
  test.each(["--retention=5m", "--ttl=300"])("fails if --no-retention comes too late to leave out %s", async (flag) => {
    await using site = await setUp();
    await site.server.succeed("delete", "/mail");
    await site.server.succeed("create", "/mail", flag);
    await site.server.append("/mail", "a");
    const archive = await site.backUp();
    await site.server.succeed("delete", "/mail");
    expect(await site.copy(archive)).toMatchObject(succeeds("is about to"));
    const end = await site.copy(archive, "--no-retention");
    expect(end).toMatchObject(fails("is about to"));
    expect(end.output).toContain("despite --no-retention");
  });

  test("names --at if the target has grown since a backup from after the accident", async () => {
    await using site = await setUp();
    await site.server.append("/mail", "a");
    const archive = await site.backUp();
    await site.server.append("/mail", "b");
    expect(await site.copy(archive)).toMatchObject(fails("before the accident with --at"));
  });

  test("offers --no-retention if retention has removed all of the backup's records", async () => {
    await using site = await setUp();
    await site.server.succeed("topic", "set", "/mail", "--retention", "4s");
    await site.server.append("/mail", "a");
    const archive = await site.backUp();
    await site.trim();
    expect(remedyOf(await site.copy(archive), "To copy")).toContain("--no-retention");
    await site.server.append("/mail", "b");
    expect(await site.copy(archive)).toMatchObject(fails("is trimmed up to offset 1"));
  });

  test("leaves out cancelled jobs although the queue was created again without trim", async () => {
    await using site = await setUp();
    await site.createQueue();
    await sendAndCancel(site);
    await site.send("wanted");
    const archive = await site.backUp();
    await deleteQueue(site);
    await site.create();
    await site.createQueue({ trim: false });
    const end = await site.copy(archive, "--append");
    expect(await site.ready()).toEqual(["wanted"]);
    expect(end).toMatchObject(succeeds("trim=true"));
  });

  test.each([
    ["jsonl", true],
    ["iceberg", false],
  ])("says whether the target's %s files get the records a second time", async (format, isRepeated) => {
    await using site = await setUp();
    const recreate = async () => {
      await site.server.succeed("delete", "/mail");
      await site.server.succeed("create", "/mail", "--files", format);
    };
    await recreate();
    await site.server.append("/mail", "a");
    const archive = await site.backUp();
    await recreate();
    const output = await site.server.succeed("copy", "/mail", "--from", archive);
    expect(output.includes("exports the copied records again")).toBe(isRepeated);
  });

  test("names the appended letters that are still dead", async () => {
    await using site = await setUp();
    await site.createQueue();
    const { ref } = await site.send("in the backup");
    await site.rejectAll();
    const archive = await site.backUp();
    await site.send("later");
    await site.rejectAll();
    const output = await site.server.succeed("copy", "/mail/dead", "--from", archive, "--as", "/mail", "--append");
    expect(output).toContain(`discard each with pico queue cancel: ${ref}\n`);
  });
});
