/** Each intervention in a queue is logged once with its caller, on whichever path it arrives. */
import { afterAll, beforeAll, describe, expect, spyOn, test } from "bun:test";
import { runProgram } from "../../src/cli/program.ts";
import { scopeOfRole } from "../../src/domain/auth/roles.ts";
import type { ScopeInput } from "../../src/domain/auth/scope.ts";
import { type ErrorCode, PicoError } from "../../src/lib/errors.ts";
import { ClusterAudit } from "../../src/node/admin/service/cluster-audit.ts";
import type { AuditEntry } from "../../src/services/audit/entry.ts";
import { Jobs } from "../../src/services/queues/jobs/jobs.ts";
import { QueueJobs } from "../../src/services/queues/service/job-service.ts";
import { QueueProtection } from "../../src/services/queues/service/queue-protection.ts";
import { FakeProcess } from "../cli/fake-process.ts";
import { ALL, issue, ok, ROOT, type SecureCluster, sign, startSecureCluster, statusOf } from "../services/auth/secure-cluster.ts";
import { eventually } from "../support/eventually.ts";
import { noted } from "../support/noted-log.ts";

const { log, lines } = noted();
const takeLines = (): object[] => lines.splice(0).flatMap(({ text, fields }) => (text === "info: audit" ? [fields] : []));
const EVERY_STREAM = [{ prefix: "" }];

let cluster: SecureCluster;
beforeAll(async () => {
  cluster = await startSecureCluster(log);
});
afterAll(() => cluster[Symbol.asyncDispose]());

describe.each([
  { name: "owner", protocol: "pico", baseOf: () => cluster.redirecting.pico },
  { name: "other-node", protocol: "pico", baseOf: () => cluster.forwarding.pico },
  { name: "owners-dashboard", protocol: "admin", baseOf: () => `${cluster.redirecting.admin}/pico` },
  { name: "other-dashboard", protocol: "admin", baseOf: () => `${cluster.forwarding.admin}/pico` },
])("through the $name", ({ name, protocol, baseOf }) => {
  const who = { name, token: name, address: "127.0.0.1", protocol };
  let token: string;
  const urlOf = (path: string) => `${baseOf()}/_sys/queues/${name}${path}`;
  const post = (path: string, body: object = {}) => ok(token, urlOf(path), { method: "POST", body });
  const tagOf = async (ref: string): Promise<string> => (await ok(token, urlOf(`/messages/${ref}`))).retryTag;

  beforeAll(async () => {
    token = await issue(cluster.redirecting, { streams: EVERY_STREAM, groups: { stream: ALL }, audiences: ["pico", "admin"] }, name);
    await ok(ROOT, `${cluster.redirecting.pico}/_sys/queues/${name}`, { method: "PUT", body: { fair: true } });
  });

  /** Leaves this many dead letters in the queue, and nothing else. */
  async function fail(count: number): Promise<string[]> {
    for (const dead of [false, true]) await post("/purge", { dead });
    const refs: string[] = [];
    while (refs.length < count) {
      refs.push((await post("/messages", { body: "job" })).ref);
      await post("/settle", { reject: [{ receipt: (await post("/receive")).messages[0].receipt }] });
    }
    takeLines();
    return refs;
  }

  test("each form of redrive has one line, and a repeat that changes nothing has none", async () => {
    const [single = "", family = "", ...rest] = await fail(8);
    const batch = rest.slice(0, 4);
    const requests = await Promise.all(batch.map(async (ref) => ({ ref, tag: await tagOf(ref), key: "in order" })));
    for (let round = 0; round < 2; round++) {
      await post(`/messages/${single}/retry`);
      await post(`/messages/${family}/redrive`);
      await post("/retries", { requests });
      await post("/redrive");
    }
    expect(takeLines()).toEqual([
      { act: "redrive_job", detail: single, jobs: 1, ...who },
      { act: "redrive_job", detail: family, jobs: 1, ...who },
      { act: "redrive_job", detail: `${batch.slice(0, 3).join(", ")} and 1 more`, jobs: 4, ...who },
      { act: "redrive_dead_letters", jobs: 2, ...who },
    ]);
  });

  test("each cancel of a batch has the line of a single cancel", async () => {
    const [single, ...batch] = await fail(3);
    await post(`/messages/${single}/cancel?state=dead`);
    await post("/cancels", { requests: [...batch, "nonsense"].map((ref) => ({ ref })) });
    expect(takeLines()).toEqual([single, ...batch].map((detail) => ({ act: "cancel_job", detail, ...who })));
  });

  test("a rerun, an edit and the retry of a delayed job are told apart", async () => {
    const [rerun, edited] = await fail(2);
    await post(`/messages/${rerun}/rerun`);
    await post(`/messages/${edited}/rerun`, { body: "private" });
    const { ref } = await post("/messages", { body: "later", delayMs: 3_600_000 });
    await post(`/messages/${ref}/retry?tag=${await tagOf(ref)}`);
    expect(await statusOf(token, urlOf(`/messages/${ref}/rerun`), { method: "POST", body: {} })).toBe(409);
    expect(takeLines()).toEqual([
      { act: "rerun_job", detail: rerun, ...who },
      { act: "edit_job", detail: edited, ...who },
      { act: "retry_job", detail: ref, jobs: 1, ...who },
    ]);
  });

  test("the timeout of a wait is logged once, with its name", async () => {
    await fail(0);
    const { ref } = await post("/messages", { body: "order" });
    const [{ receipt }] = (await post("/receive")).messages;
    await post(`/messages/${ref}/steps`, { receipt, from: 0, step: { type: "wait", name: "approval", ms: 3_600_000 } });
    takeLines();
    for (const waitName of ["other", "approval", "approval"]) await post(`/messages/${ref}/timeouts`, { name: waitName });
    expect(takeLines()).toEqual([{ act: "time_out_wait", detail: `${ref} approval`, ...who }]);
  });

  test("a pause and a resumption are logged, and settings that leave the pause as it is are not", async () => {
    takeLines();
    for (const body of [{ paused: true }, { paused: true }, { leaseMs: 5000 }]) await ok(token, urlOf(""), { method: "PATCH", body });
    for (let round = 0; round < 2; round++) await ok(token, urlOf("?update=true"), { method: "PUT", body: { paused: false } });
    await post("/pause-key", { key: "acme", forMs: 30_000 });
    await post("/pause-key", { key_b64: btoa("acme"), forMs: 0 });
    expect(takeLines()).toEqual([
      { act: "pause_queue", ...who },
      { act: "resume_queue", ...who },
      { act: "pause_key", detail: "acme for 30000 ms", ...who },
      { act: "resume_key", detail: "acme", ...who },
    ]);
  });
});

test("the log and pico admin audit have the subject, and only a token that may view jobs sees the key", async () => {
  const node = cluster.redirecting;
  await ok(ROOT, `${node.pico}/_sys/queues/emails`, { method: "PUT", body: { fair: true } });
  const signed = await sign(node, ROOT, { streams: ["/emails"], ops: ["read", "create"], subject: "user-7", ttlSeconds: 600 });
  takeLines();
  await ok(signed, `${node.pico}/_sys/queues/emails/pause-key`, { method: "POST", body: { key: "a\ntoken=x", forMs: 1000 } });
  expect(takeLines()).toMatchObject([{ act: "pause_key", token: "root", subject: "user-7" }]);

  const self = new FakeProcess({ environment: { PICO_ADMIN_ENDPOINT: cluster.forwarding.admin, PICO_TOKEN: ROOT } });
  expect(await runProgram(["admin", "audit"], self)).toBe(0);
  const fields = 'act=pause_key name=emails detail="a\\ntoken=x for 1000 ms" token=root subject=user-7 address=127.0.0.1 protocol=pico';
  expect(self.outputText).toContain(`Z ${fields} node=1\n`);

  const keyShownTo = async (scope: ScopeInput): Promise<string | null> => {
    const { acts } = await ok(await issue(node, { ...scope, audiences: ["admin"] }), `${cluster.forwarding.admin}/admin/audit`);
    return acts.find(({ name }: { name: string }) => name === "emails").detail;
  };
  expect(await keyShownTo({ streams: EVERY_STREAM, ops: ["cluster_read", "view"] })).toContain("token=x");
  expect(await keyShownTo({ streams: EVERY_STREAM, ops: ["cluster_read"] })).toBeNull();
  expect(await keyShownTo({ ops: ["cluster_read", "view"] })).toBeNull();
});

test("a role for one prefix sees the acts on the queues whose source it covers, even after they are deleted", async () => {
  const node = cluster.redirecting;
  const urlOf = (queue: string) => `${node.pico}/_sys/queues/${encodeURIComponent(queue)}`;
  const sources = { "crm/mail": "/crm/mail", invoices: "/crm/invoices", "crm/foreign": "/hr/staff", "/hr/reader": "/crm/shared" };
  for (const [queue, source] of Object.entries(sources)) {
    await ok(ROOT, urlOf(queue), { method: "PUT", body: { source, fair: true } });
    await ok(ROOT, urlOf(queue), { method: "PATCH", body: { paused: true } });
    await ok(ROOT, `${urlOf(queue)}/pause-key`, { method: "POST", body: { key: "acme", forMs: 0 } });
  }
  await ok(ROOT, urlOf("invoices"), { method: "DELETE" });
  // A later queue of the same name does not open the earlier one's acts.
  await ok(ROOT, urlOf("crm/foreign"), { method: "DELETE" });
  await ok(ROOT, urlOf("crm/foreign"), { method: "PUT", body: {} });

  const actsShownTo = async (scope: ScopeInput): Promise<string[]> => {
    const token = await issue(node, { ...scope, streams: [{ prefix: "/crm/" }], audiences: ["admin"] });
    const { acts } = await ok(token, `${cluster.forwarding.admin}/admin/audit`);
    return acts.map(({ act, name, detail }: AuditEntry) => `${act} ${name} ${detail}`).sort();
  };
  expect(await actsShownTo(scopeOfRole("viewer", { isNarrowed: true }))).toEqual([
    "delete_queue invoices source /crm/invoices",
    "pause_queue crm/mail null",
    "pause_queue invoices null",
    "resume_key crm/mail acme",
    "resume_key invoices acme",
  ]);
  expect(await actsShownTo({ ops: ["cluster_read"] })).toContain("resume_key crm/mail null");
});

test("a token for one prefix sees neither the destination of a move task, nor an act whose queue's source is unknown", async () => {
  const node = cluster.redirecting;
  const who = { protocol: "sqs", token: null, subject: null, address: null } as const;
  const shared = { ...who, atMs: 1, records: null, isTopic: false, outcome: "done", count: 1, kind: "", nodeId: 1 } as const;
  const acts = [
    { ...shared, act: "redrive_dead_letters", name: "letters", queueSource: "/crm/letters", detail: "move task to payroll" },
    { ...shared, act: "purge_queue", name: "crm/mail", detail: null },
  ] as const;
  using _ = spyOn(ClusterAudit.prototype, "recentActs").mockResolvedValue({ acts, complete: true });
  const token = await issue(node, { streams: [{ prefix: "/crm/" }], ops: ["cluster_read", "view"], audiences: ["admin"] });
  const shown = await ok(token, `${node.admin}/admin/audit`);
  expect(shown.acts).toEqual([{ ...shared, act: "redrive_dead_letters", name: "letters", detail: null }]);
  expect((await ok(ROOT, `${node.admin}/admin/audit`)).acts).toMatchObject([{ detail: "move task to payroll" }, { name: "crm/mail" }]);
});

test("a token for one tenant is not told how often another has done the same", async () => {
  const node = cluster.redirecting;
  const pauseKey = (queue: string) =>
    ok(ROOT, `${node.pico}/_sys/queues/${queue}/pause-key`, { method: "POST", body: { key: "a", forMs: 1000 } });
  const countsShownTo = async (token: string): Promise<number[]> => {
    const { acts } = await ok(token, `${node.admin}/admin/audit`);
    return acts.filter(({ name }: AuditEntry) => name.startsWith("tenant-")).map(({ count }) => count);
  };
  const tokenFor = (prefix: string) => issue(node, { streams: [{ prefix }], ops: ["cluster_read", "view"], audiences: ["admin"] });
  for (const queue of ["tenant-1", "tenant-2"]) {
    await ok(ROOT, `${node.pico}/_sys/queues/${queue}`, { method: "PUT", body: { fair: true, source: `/${queue}/jobs` } });
  }

  for (let count = 0; count < 25; count++) await pauseKey("tenant-1");
  expect(await countsShownTo(await tokenFor("/tenant-1/"))).toContain(5);
  await pauseKey("tenant-2");
  expect(await countsShownTo(await tokenFor("/tenant-2/"))).toEqual([1]);
  expect(await countsShownTo(ROOT)).toContain(6);
});

test("pico admin audit says so if the token may not see who has acted", async () => {
  const node = cluster.redirecting;
  await ok(ROOT, `${node.pico}/_sys/queues/unnamed`, { method: "PUT", body: {} });
  await ok(ROOT, `${node.pico}/_sys/queues/unnamed`, { method: "PATCH", body: { paused: true } });
  const runWith = async (token: string): Promise<FakeProcess> => {
    const self = new FakeProcess({ environment: { PICO_ADMIN_ENDPOINT: node.admin, PICO_TOKEN: token } });
    expect(await runProgram(["admin", "audit"], self)).toBe(0);
    return self;
  };
  const scope = { ...scopeOfRole("operator", { isNarrowed: false }), streams: EVERY_STREAM, audiences: ["admin"] } as const;
  const operator = await runWith(await issue(node, scope));
  expect(operator.outputText).toContain("act=pause_queue name=unnamed address=");
  expect(operator.errorText).toContain("who has acted is left out, because that needs the operation list_tokens");
  expect((await runWith(ROOT)).errorText).toBe("");
});

test("pico admin audit escapes every character that could begin a line or reorder one, also in a pipe", async () => {
  const url = `${cluster.redirecting.pico}/_sys/queues/separators`;
  await ok(ROOT, url, { method: "PUT", body: { fair: true } });
  await ok(ROOT, `${url}/pause-key`, { method: "POST", body: { key: "a\u0085b\u2028c\u202ed", forMs: 0 } });
  const self = new FakeProcess({ environment: { PICO_ADMIN_ENDPOINT: cluster.redirecting.admin, PICO_TOKEN: ROOT } });
  expect(await runProgram(["admin", "audit"], self)).toBe(0);
  expect(self.outputText).toContain(String.raw`detail="a\u0085b\u2028c\u202ed"`);
});

describe("a request that fails halfway", () => {
  const urlOf = (path: string) => `${cluster.redirecting.pico}/_sys/queues/${path}`;
  const post = (path: string, body: object = {}) => ok(ROOT, urlOf(path), { method: "POST", body });

  /** Makes a dead parent in a new queue, with a dead child in another. Returns the parent's reference. */
  async function deadFamily(name: string): Promise<string> {
    const queue = `${name}-children`;
    for (const each of [name, queue]) await ok(ROOT, urlOf(each), { method: "PUT", body: {} });
    const { ref } = await post(`${name}/messages`, { body: "parent" });
    const child = await post(`${queue}/messages`, { body: "child", output: true });
    const [{ receipt }] = (await post(`${name}/receive`)).messages;
    const step = { type: "call", name: "work", value: { queue, refs: [child.ref] } };
    await post(`${name}/messages/${ref}/steps`, { receipt, from: 0, step });
    await post(`${queue}/settle`, { reject: [{ receipt: (await post(`${queue}/receive`)).messages[0].receipt }] });
    await eventually(async () => (await ok(ROOT, urlOf(`${name}/messages/${ref}`))).children.dead === 1);
    await post(`${name}/settle`, { reject: [{ receipt }] });
    for (const path of [`${name}/messages/${ref}`, `${queue}/messages/${child.ref}`]) {
      await eventually(async () => typeof (await ok(ROOT, urlOf(path))).retryTag === "string");
    }
    takeLines();
    return ref;
  }

  function failRetriesOf(failingRef: string, code: ErrorCode) {
    const { retryIf } = QueueJobs.prototype;
    return spyOn(QueueJobs.prototype, "retryIf").mockImplementation(function (this: QueueJobs, ref, tag) {
      return ref === failingRef ? Promise.reject(new PicoError(code, "failed")) : retryIf.call(this, ref, tag);
    });
  }

  test.each(["conflict", "unavailable"] as const)(
    "a family's redrive that ends with %s has a line if it has changed a job",
    async (code) => {
      const ref = await deadFamily(code);
      using _retries = failRetriesOf(ref, code);
      for (let round = 0; round < 2; round++) await expect(post(`${code}/messages/${ref}/redrive`)).rejects.toThrow("failed");
      expect(takeLines()).toMatchObject([{ act: "redrive_job", name: code, detail: ref, token: "root", outcome: "unknown" }]);
    },
  );

  test("a pause has a line although the change of protection in the same request fails", async () => {
    await ok(ROOT, urlOf("guarded"), { method: "PUT", body: {} });
    takeLines();
    using _changes = spyOn(QueueProtection.prototype, "change").mockRejectedValue(new PicoError("unavailable", "failed"));
    await expect(ok(ROOT, urlOf("guarded"), { method: "PATCH", body: { paused: true, protected: true } })).rejects.toThrow("failed");
    await expect(ok(ROOT, urlOf("guarded?update=true"), { method: "PUT", body: { paused: false } })).rejects.toThrow("failed");
    expect(takeLines()).toMatchObject(["pause_queue", "resume_queue"].map((act) => ({ act, name: "guarded", outcome: "unknown" })));
  });

  test("a retry whose outcome is unknown has a line, alone and in a batch", async () => {
    const ref = await deadFamily("unsure");
    const { retryTag: tag } = await ok(ROOT, urlOf(`unsure/messages/${ref}`));
    using _retries = spyOn(Jobs.prototype, "change").mockImplementation(() => Promise.reject(new PicoError("unknown_outcome", "failed")));
    await expect(post(`unsure/messages/${ref}/retry?tag=${tag}`)).rejects.toThrow("failed");
    await expect(post("unsure/retries", { requests: [{ ref, tag }] })).rejects.toThrow("failed");
    const line = { act: "retry_job", name: "unsure", detail: ref, token: "root", outcome: "unknown" };
    expect(takeLines()).toMatchObject([line, line]);
  });
});
