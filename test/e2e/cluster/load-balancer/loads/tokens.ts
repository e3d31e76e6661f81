/** Writers that await none of their appends, as a program does that passes on the tokens of a model. */
import type { Traffic } from "../traffic.ts";

const WRITER_COUNT = 3;
const TOKEN_COUNT = 40;
const TOKEN_INTERVAL_MS = 50;

export async function tokens(traffic: Traffic): Promise<void> {
  const problems: string[] = [];
  let answerCount = 0;

  const writeAnswer = async (): Promise<void> => {
    const stream = traffic.client.stream(`/answers/${answerCount++}`);
    const expected = Array.from({ length: TOKEN_COUNT }, (_, index) => String(index));
    const failures: unknown[] = [];
    const appends: Promise<unknown>[] = [];
    let isGraceful = traffic.phase.isGraceful;
    await stream.create();
    for (const token of expected) {
      await Bun.sleep(TOKEN_INTERVAL_MS);
      isGraceful &&= traffic.phase.isGraceful;
      appends.push(stream.append(token).catch((error) => failures.push(error)));
    }
    const lastPhase = traffic.phase;
    await stream.close();
    await Promise.all(appends);
    // An append may fail if its node dies or freezes before it responds.
    if (!isGraceful || traffic.phase !== lastPhase) return;
    const stored = await Array.fromAsync(stream.records({ live: "off" }), (record) => record.text());
    if (failures.length > 0) problems.push(`${stream.name}: ${failures.length} appends failed, the first with ${failures[0]}`);
    else if (stored.join() !== expected.join()) problems.push(`${stream.name} has ${stored.join()}`);
  };

  // A create or a close that has reached a frozen node would hold up the end of the run for a minute.
  const writeIfGraceful = async (): Promise<void> => (traffic.phase.isGraceful ? writeAnswer() : undefined);
  for (let writer = 0; writer < WRITER_COUNT; writer++) traffic.repeat(writeIfGraceful);
  traffic.atTheEnd(async () => {
    console.log(`${answerCount} answers were written token by token, ${problems.length} of them wrongly`);
    if (problems.length > 0) throw new Error(problems.join("\n"));
  });
}
