/** Three processes with sqs-consumer call a service that counts what arrives. */
import { expect, test } from "bun:test";
import { PicoClient } from "../../../src/client/index.ts";
import { RawSqsClient } from "../../api/sqs/support/raw-client.ts";
import { eventually } from "../../support/eventually.ts";
import { installJavaScript } from "./install.ts";
import { Program } from "./programs.ts";
import { startPico } from "./servers.ts";

const JOBS = 100;
const LIMITS = { concurrencyMax: 5, keyConcurrencyMax: 2, rateMax: 20 };

test("the limits and the pause hold across SQS workers", async () => {
  await using server = await startPico([]);
  const running: string[] = [];
  const calls: { atMs: number; inFlight: number; ofKey: number }[] = [];
  await using service = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    async fetch(request) {
      const key = await request.text();
      calls.push({ atMs: performance.now(), inFlight: running.push(key), ofKey: running.filter((each) => each === key).length });
      await Bun.sleep(40);
      running.splice(running.indexOf(key), 1);
      return new Response();
    },
  });
  const sqs = await new RawSqsClient(server.sqsUrl).createQueue("calls", { VisibilityTimeout: "600" });
  const queue = new PicoClient({ url: server.picoUrl }).queue("calls");
  await queue.updateSettings({ ...LIMITS, paused: true });
  for (let at = 0; at < JOBS; at++) {
    const tenant = `tenant-${Math.floor(at / 20)}`;
    await sqs.send(tenant, { MessageGroupId: tenant });
  }
  await using cleanup = new AsyncDisposableStack();
  const command = [...(await installJavaScript()), "forward", "calls", service.url.href];
  const workers = [1, 2, 3].map(() => cleanup.use(new Program(command, { url: server.sqsUrl })));
  for (const worker of workers) await eventually("the worker polls", async () => (await worker.done()).length > 0, 120_000);
  const resumedMs = performance.now();
  await queue.updateSettings({ paused: false });
  await eventually("all jobs are done", async () => calls.length >= JOBS && running.length === 0, 120_000);

  const perSecond = calls.map(({ atMs }) => calls.filter((call) => call.atMs >= atMs && call.atMs < atMs + 1000).length);
  const [inFlight, ofKey] = [Math.max(...calls.map((call) => call.inFlight)), Math.max(...calls.map((call) => call.ofKey))];
  console.log(`at most ${inFlight} calls in flight, ${ofKey} of one key, and ${Math.max(...perSecond)} in any second`);
  expect(inFlight).toBeLessThanOrEqual(LIMITS.concurrencyMax);
  expect(ofKey).toBeLessThanOrEqual(LIMITS.keyConcurrencyMax);
  // A slow worker may delay calls into a later second, but nothing can make one early.
  expect(calls.filter(({ atMs }, at) => atMs < resumedMs + 1000 * Math.floor(at / LIMITS.rateMax))).toEqual([]);
  expect(calls).toHaveLength(JOBS);
});
