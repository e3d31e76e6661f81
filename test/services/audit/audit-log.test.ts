import { describe, expect, test } from "bun:test";
import { PicoError } from "../../../src/lib/errors.ts";
import { createLogger } from "../../../src/lib/telemetry/log.ts";
import type { Caller } from "../../../src/services/audit/acts.ts";
import { AuditLog, OWN_LINES_MAX, SUMMARY_INTERVAL_MS, type TargetSize } from "../../../src/services/audit/audit-log.ts";
import { RECENT_ACTS_MAX } from "../../../src/services/audit/recent-acts.ts";
import { QUIET_MS } from "../../../src/services/audit/series.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { noted } from "../../support/noted-log.ts";

const BACKEND: Caller = { protocol: "pico", grant: null, address: "10.0.0.1" };
const SMALL: TargetSize = { records: 12, isTopic: false };
const FLOOD = 2000;

function open() {
  const clock = new ManualClock();
  const { log, lines } = noted();
  const auditLog = new AuditLog({ clock, log, measure: async () => SMALL, sourceOf: () => null, streamsOfGroup: () => null });
  const remove = (name: string, size = SMALL, caller = BACKEND) => auditLog.record(caller, { act: "delete", name }, "done", size);
  return { clock, lines, auditLog, remove };
}

const digestOf = (number: number) => new Bun.CryptoHasher("md5").update(String(number)).digest();
const lettersOf = (number: number) => String(number).replace(/\d/g, (digit) => "abcdefghij".charAt(Number(digit)));

const NAMINGS: Record<string, (number: number) => string> = {
  numbers: (number) => `/chat-${number}`,
  "hexadecimal ids": (number) => `/${digestOf(number).toString("hex")}`,
  "ids in mixed case": (number) => `/${digestOf(number).toString("base64url")}`,
  "words in a folder": (number) => `/chats/${lettersOf(number)}`,
  "a folder for each user": (number) => `/users/${number}/chat`,
};

describe.each(Object.keys(NAMINGS))("a flood of deletes of names with %s", (naming) => {
  const nameOf = NAMINGS[naming] ?? String;

  test("is summarized, and every act is counted", async () => {
    const { clock, lines, remove } = open();
    for (let number = 0; number < FLOOD; number++) remove(nameOf(number));
    await clock.advance(SUMMARY_INTERVAL_MS);
    expect(lines.length).toBeLessThan(3 * OWN_LINES_MAX);
    expect(lines.reduce((sum, { fields }) => sum + Number(fields.count ?? 1), 0)).toBe(FLOOD);
  });

  test("does not hide another name, a larger stream, a topic or another caller", () => {
    const { lines, remove } = open();
    for (let number = 0; number < FLOOD; number++) remove(nameOf(number));
    lines.length = 0;
    remove("/orders");
    remove(nameOf(FLOOD), { records: 5_000_000, isTopic: false });
    remove(nameOf(FLOOD + 1), { records: 12, isTopic: true });
    remove(nameOf(0), SMALL, { ...BACKEND, address: "10.0.0.2" });
    expect(lines.map(({ fields }) => fields.name)).toEqual(["/orders", nameOf(FLOOD), nameOf(FLOOD + 1), nameOf(0)]);
  });

  test("does not push a rare act out of the recent ones, even if it is too slow to be summarized", () => {
    const { clock, auditLog, remove } = open();
    remove("/orders");
    for (let number = 0; number < 2 * RECENT_ACTS_MAX; number++) {
      clock.stall(QUIET_MS);
      remove(nameOf(number));
    }
    expect(auditLog.recentActs).toHaveLength(RECENT_ACTS_MAX);
    expect(auditLog.recentActs.at(-1)).toMatchObject({ name: "/orders" });
  });
});

describe("workers that pause a key after each 429", () => {
  const callerOf = (id: string, subject: string | null, audience: string): Caller => ({
    ...BACKEND,
    grant: { token: { id }, subject, scope: { audiences: [audience] } } as unknown as Caller["grant"],
  });
  const QUEUES: Record<string, (number: number) => string> = {
    "one queue": () => "emails",
    "a queue for each tenant": (number) => `crm/${lettersOf(number % 500)}`,
    "a folder for each tenant": (number) => `${lettersOf(number % 500)}/emails`,
  };
  const WORKERS: Record<string, (number: number) => Caller> = {
    "one token": () => callerOf("worker", null, "pico"),
    "a token for each tenant": (number) => callerOf(`worker-${number % 500}`, null, "pico"),
    "a subject for each tenant": (number) => callerOf("worker", `tenant-${number % 500}`, "pico"),
  };
  const cases = Object.entries(QUEUES).flatMap(([queues, queueOf]) =>
    Object.entries(WORKERS).map(([workers, workerOf]) => ({ queues, queueOf, workers, workerOf })),
  );

  test.each(cases)("are summarized with $queues and $workers, and hide no colleague", ({ queueOf, workerOf }) => {
    const { lines, auditLog } = open();
    const pause = (caller: Caller, number: number) => auditLog.record(caller, { act: "pause_key", name: queueOf(number) }, "done");
    const flood = () => {
      for (let number = 0; number < 10 * FLOOD; number++) pause(workerOf(number), number);
    };
    flood();
    expect(lines.length).toBeLessThan(FLOOD / 2);
    lines.length = 0;
    for (const subject of ["first", "second"]) pause(callerOf("ops", subject, "admin"), 499);
    flood();
    expect(lines.map(({ fields }) => fields.subject)).toEqual(["first", "second"]);
    expect(auditLog.recentActs.filter(({ token }) => token === "ops")).toHaveLength(2);
  });

  test("do not push a colleague's pause out of the recent acts, even if they are too slow to be summarized", () => {
    const { clock, auditLog } = open();
    auditLog.record(callerOf("ops", null, "admin"), { act: "pause_key", name: "crm/initech" }, "done");
    for (let number = 0; number < 2 * RECENT_ACTS_MAX; number++) {
      clock.stall(QUIET_MS);
      auditLog.record(callerOf("worker", null, "pico"), { act: "pause_key", name: `crm/${lettersOf(number)}` }, "done");
    }
    expect(auditLog.recentActs.at(-1)).toMatchObject({ token: "ops" });
  });

  test("the routine acts of two colleagues with one token have a summary each", () => {
    const { lines, auditLog } = open();
    for (const subject of ["first", "second"]) {
      const caller = callerOf("ops", subject, "admin");
      for (let count = 0; count < OWN_LINES_MAX + 3; count++) auditLog.record(caller, { act: "redrive_job", name: "emails" }, "done");
    }
    auditLog.flush();
    expect(lines.slice(2 * OWN_LINES_MAX).map(({ fields }) => fields)).toMatchObject([
      { count: 3, tokens: ["ops"], subjects: ["first"] },
      { count: 3, tokens: ["ops"], subjects: ["second"] },
    ]);
  });

  test("a summary names a provider's user", () => {
    const { lines, auditLog } = open();
    const caller = callerOf("oidc/ops", "q7Zr", "admin");
    Object.assign(caller.grant ?? {}, { user: { name: "user@example.com" } });
    for (let count = 0; count < OWN_LINES_MAX + 3; count++) auditLog.record(caller, { act: "redrive_job", name: "emails" }, "done");
    auditLog.flush();
    expect(lines.at(-1)?.fields).toMatchObject({ count: 3, subjects: ["q7Zr"], users: ["user@example.com"] });
  });
});

test("routine acts share a row, and get their own lines again after a quiet period", () => {
  const { clock, lines, auditLog, remove } = open();
  for (let number = 1; number <= OWN_LINES_MAX + 5; number++) remove(`/chat-${number}`);
  expect(auditLog.recentActs[0]).toMatchObject({ name: `/chat-${OWN_LINES_MAX + 5}`, count: 5 });
  auditLog.flush();
  expect(lines.at(-1)).toMatchObject({ text: "info: audit summary", fields: { act: "delete", count: 5, addresses: ["10.0.0.1"] } });
  expect(clock.timerCount).toBe(0);
  clock.stall(QUIET_MS);
  remove("/chat-99");
  expect(lines.at(-1)).toMatchObject({ text: "info: audit", fields: { name: "/chat-99" } });
});

test("a failed act is logged only if it may have taken effect", async () => {
  const { lines, auditLog } = open();
  for (const code of ["not_found", "unavailable", "unknown_outcome"] as const) {
    const failing = auditLog.audit(BACKEND, [{ act: "delete", name: `/${code}` }], () => Promise.reject(new PicoError(code, "failed")));
    expect(await failing.catch((error: unknown) => error)).toMatchObject({ code });
  }
  expect(lines).toMatchObject([{ fields: { name: "/unknown_outcome", outcome: "unknown" } }]);
});

test("a name cannot forge a line or a field", () => {
  const clock = new ManualClock();
  const written: string[] = [];
  const log = createLogger({ level: "info", format: "text", clock, destination: { write: (line) => written.push(line) } });
  const auditLog = new AuditLog({ clock, log, measure: async () => SMALL, sourceOf: () => null, streamsOfGroup: () => null });
  auditLog.record(BACKEND, { act: "delete_group", name: "a token=root\nINFO audit" }, "done");
  expect(written).toEqual([expect.stringContaining(' name="a token=root\\nINFO audit" token=null address=10.0.0.1 protocol=pico\n')]);
  auditLog.record(BACKEND, { act: "pause_key", name: "jobs", detail: "a\u2028b\u2029c" }, "done");
  expect(written.at(-1)).toContain(String.raw` detail="a\u2028b\u2029c" `);
});
