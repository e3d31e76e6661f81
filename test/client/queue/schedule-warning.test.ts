import { afterAll, beforeAll, expect, spyOn, test } from "bun:test";
import { runProgram } from "../../../src/cli/program.ts";
import { PicoClient, type PicoQueue } from "../../../src/client/index.ts";
import { FakeProcess } from "../../cli/fake-process.ts";
import { MemoryNode } from "../../support/memory-node.ts";

const CRON = "0 9 1-7 * mon";
const WARNING = /queue reports: schedule monthly: .* either its day \(1-7\) or its weekday \(mon\).* write "0 9 \* \* mon#1"/;

let node: MemoryNode;
let queue: PicoQueue;
beforeAll(async () => {
  node = await MemoryNode.start();
  queue = new PicoClient({ url: node.pico }).queue("reports");
  await queue.create();
});
afterAll(() => node[Symbol.asyncDispose]());

test("the client prints a warning for a day together with a weekday, unless onWarning takes it", async () => {
  using warn = spyOn(console, "warn").mockImplementation(() => {});
  const taken: string[] = [];
  await queue.schedule("monthly", 1, { cron: "0 9 ? * mon#1" });
  await queue.schedule("monthly", 1, { cron: CRON, onWarning: (warning) => taken.push(warning) });
  const schedule = await queue.schedule("monthly", 1, { cron: CRON });
  expect([...taken, ...warn.mock.calls.flat()]).toEqual([expect.stringMatching(WARNING), expect.stringMatching(WARNING)]);
  expect(schedule.cron).toBe(CRON);
  expect(schedule).not.toHaveProperty("warning");
});

test("the command prints the warning on stderr", async () => {
  const self = new FakeProcess({ environment: { PICO_ENDPOINT: node.pico } });
  expect(await runProgram(["queue", "schedule", "reports", "monthly", "--cron", CRON], self)).toBe(0);
  expect(self.errorText).toMatch(WARNING);
});

test("a response with a warning can be sent back", async () => {
  const put = (body: object) => fetch(`${node.pico}/_sys/queues/reports/schedules/echo`, { method: "PUT", body: JSON.stringify(body) });
  const { name: _name, nextTimesMs: _times, lastAtMs: _last, ...schedule } = await (await put({ cron: CRON, body: "tick" })).json();
  expect(schedule.warning).toBeString();
  expect((await put(schedule)).status).toBe(200);
});
