/** A schedule that does not tick during the run. After the upgrade it is run now, and its queue hides the errors of its workers. */
import { deepStrictEqual, ok } from "node:assert";
import { DAY_MS, DEATH_MESSAGE, WAIT_MS_MAX } from "../application.ts";
import type { Clients, Leftover } from "../leftover.ts";

const QUEUE = "scheduled";
const SCHEDULE = "monthly report";
const BODY = "the report";

export class ScheduledJob implements Leftover {
  readonly claim = "a schedule of the old release can be run now, and its queue can hide errors";

  constructor(private readonly clients: Clients) {}

  async create(): Promise<void> {
    const queue = this.clients.old.queue<string>(QUEUE);
    await queue.create();
    await queue.schedule(SCHEDULE, BODY, { everyMs: 30 * DAY_MS, output: true });
  }

  /** One schedule is enough for all phases. */
  async add(): Promise<void> {}

  async finish(): Promise<string[]> {
    const queue = this.clients.new.queue<string>(QUEUE);
    await queue.updateSettings({ hideErrors: true });
    const job = queue.job(await queue.runSchedule(SCHEDULE));
    const output = this.clients.old.stream(await job.outputStream());

    const oldQueue = this.clients.old.queue<string>(QUEUE);
    const messages = await oldQueue.receive({ max: 10, waitMs: 30_000 });
    deepStrictEqual(
      messages.map((message) => message.json()),
      [BODY],
    );
    await oldQueue.settle({ reject: messages.map(({ receipt }) => ({ receipt, error: DEATH_MESSAGE })) });
    for await (const record of output.records({ signal: AbortSignal.timeout(WAIT_MS_MAX) })) {
      ok(!record.text().includes(DEATH_MESSAGE), `the output shows the error: ${record.text()}`);
      if ((record.json() as { readonly type: string }).type === "dead") return [];
    }
    return ["the output does not show the job's death"];
  }
}
