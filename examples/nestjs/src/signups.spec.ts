import { setTimeout } from "node:timers/promises";
import type { INestApplication } from "@nestjs/common";
import { Test } from "@nestjs/testing";
import { startPico, type TestPico } from "picomq/testing";
import { defineQueue, type JobState, type JobStatus, PicoClient, type TypedQueue } from "picomq-client";
import { AppModule } from "./app.module";
import { mailSchemas } from "./mail.queue";
import { type Mail, Mailer } from "./mailer";
import type { SignupJobs } from "./signups.controller";

let pico: TestPico;
let app: INestApplication;
let queue: TypedQueue<typeof mailSchemas>;
let deliver: jest.SpyInstance<Promise<void>, [Mail]>;

beforeEach(async () => {
  pico = await startPico();
  queue = defineQueue(pico.client, "mail", mailSchemas);
  const module = await Test.createTestingModule({ imports: [AppModule] })
    .overrideProvider(PicoClient)
    .useValue(pico.client)
    .compile();
  deliver = jest.spyOn(module.get(Mailer), "deliver");
  app = module.createNestApplication({ logger: false });
  await app.listen(0, "127.0.0.1");
});

afterEach(async () => {
  // The worker needs the node to report its last jobs.
  await app.close();
  await pico.stop();
});

async function signUp(email: string): Promise<SignupJobs> {
  const headers = { "content-type": "application/json" };
  const response = await fetch(`${await app.getUrl()}/signups`, { method: "POST", headers, body: JSON.stringify({ email }) });
  expect(response.status).toBe(201);
  return (await response.json()) as SignupJobs;
}

async function waitForState(ref: string, state: JobState): Promise<JobStatus> {
  for (;;) {
    const status = await queue.job(ref).describe();
    if (status.state === state) return status;
    await setTimeout(10);
  }
}

test("a signup gets its welcome at once, and its reminder after a day", async () => {
  const { welcome, reminder } = await signUp("ada@example.com");
  await waitForState(welcome, "done");
  expect(deliver.mock.calls).toEqual([[{ to: "ada@example.com", subject: "Welcome" }]]);

  const { dueAtMs } = await waitForState(reminder, "delayed");
  expect(dueAtMs).toBeGreaterThan(Date.now() + 23 * 3_600_000);
  // Runs the delayed job now.
  await queue.job(reminder).retry();
  await waitForState(reminder, "done");
  expect(deliver).toHaveBeenLastCalledWith({ to: "ada@example.com", subject: "How was your first day?" });
});

test("a mail is retried after the provider fails", async () => {
  await queue.updateSettings({ backoffMs: 0 });
  deliver.mockRejectedValueOnce(new Error("the provider is down"));
  const { welcome } = await signUp("ada@example.com");
  expect(await waitForState(welcome, "done")).toMatchObject({ outcome: "succeeded", attempts: 2 });
});

test("a mail to an unknown recipient becomes a dead letter without a retry", async () => {
  const { welcome } = await signUp("ada@example.invalid");
  expect(await waitForState(welcome, "dead")).toMatchObject({ attempts: 1, error: "unknown recipient ada@example.invalid" });
});
