import { expect, test } from "bun:test";
import { digestOfReport, readStoredReports } from "../../../../src/services/queues/results/stored-reports.ts";

const STARTED = { type: "started", attempt: 1 };
const report = (value: unknown, marks = {}) => ({ type: "progress", value, ...marks });
const digestOf = (value: unknown) => digestOfReport(JSON.stringify(value));

/** An output whose pages have three records. */
class Output {
  readonly sharingKey = null;
  readCount = 0;

  constructor(readonly events: unknown[]) {}

  get tail(): number {
    return this.events.length;
  }

  async read(from: number, to: number) {
    const events = this.events.slice(from, Math.min(to, from + 3));
    this.readCount += events.length;
    const records = events.map((event, at) => ({ offset: from + at, text: JSON.stringify(event), timestampMs: 0 }));
    return { records, next: from + events.length };
  }
}

test("only reports from outside steps that are no repeats get numbers", async () => {
  const first = [STARTED, report("a"), report("b", { step: "write", attempt: 1 }), report({ picoResultError: "too large" })];
  const { digests } = await readStoredReports(new Output([...first, STARTED, report("a", { repeat: true }), report("c")]));
  expect(digests).toEqual([digestOf("a"), digestOf("c")]);
});

test("a value is listed as often as one delivery has reported it", async () => {
  const failed = [STARTED, report("a")];
  const replay = [STARTED, { type: "repeated", from: 0, to: 1 }, report("a")];
  const { digests, countRemaining } = await readStoredReports(new Output([...failed, ...failed, ...replay, ...failed]));
  expect(digests).toEqual([digestOf("a"), "", digestOf("a"), ""]);
  expect(countRemaining().get(digestOf("a"))).toBe(1);
});

test("a read of a long output ends at its latest checkpoint, and finds the same digests as one of the whole", async () => {
  const output = new Output([]);
  const values = Array.from({ length: 40 }, (_, round) => `round ${round}`.padEnd(20_000));
  for (const [round, value] of values.entries()) {
    output.readCount = 0;
    const { digests, isCheckpointDue } = await readStoredReports(output);
    expect(output.readCount).toBeLessThanOrEqual(16);
    expect(digests).toHaveLength(round);
    output.events.push(
      isCheckpointDue ? { ...STARTED, reported: digests } : STARTED,
      { type: "repeated", from: 0, to: round },
      report(value),
    );
  }
  expect((await readStoredReports(output)).digests).toEqual(values.map(digestOf));
  expect(output.events.filter((event) => "reported" in event)).toHaveLength(9);
});

test("a checkpoint that is not a list of strings is ignored", async () => {
  const { digests } = await readStoredReports(new Output([STARTED, report("a"), { ...STARTED, reported: [1] }]));
  expect(digests).toEqual([digestOf("a")]);
});
