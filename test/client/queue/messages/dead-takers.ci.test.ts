/** What can be seen of the messages that a dead job has taken, and how one is corrected. */
import { describe, expect, setDefaultTimeout, test } from "bun:test";
import { runProgram } from "../../../../src/cli/program.ts";
import { unchecked } from "../../../../src/client/index.ts";
import { FakeProcess } from "../../../cli/fake-process.ts";
import { deadErrors, QUIETLY, useSharedNode } from "../typed/shared-node.ts";

setDefaultTimeout(60_000);

const { client, url, newQueue } = useSharedNode();

/** Answers each body in a step, and dies of those that begin with "bad". */
function chatWith(answered) {
  return async (job) => {
    const answers = [];
    for (let text = job.data; text !== undefined; text = await job.next(`message ${answers.length}`, 0)) {
      const answer = () => {
        if (text.startsWith("bad")) throw new Error("refused");
        answered.push(text);
        return text;
      };
      answers.push(await job.step(`answer ${answers.length}`, answer));
    }
    return answers;
  };
}

/** Takes all messages before it answers any. */
async function debounce(job) {
  const texts = [];
  for (let text = job.data; text !== undefined; text = await job.next(`message ${texts.length}`, 0)) texts.push(text);
  return job.step("index", () => (texts.some((text) => text.startsWith("bad")) ? Promise.reject(new Error("refused")) : texts));
}

/** Sends the bodies with one key, and runs the handler until its job has died. */
async function afterDeath(bodies, handler = null, settings = {}) {
  const queue = await newQueue({ body: unchecked(), result: unchecked() }, { ordered: true, ...settings });
  const refs = [];
  for (const body of bodies) refs.push(await queue.send(body, { key: "customer" }));
  const answered = [];
  const work = (chosen = handler ?? chatWith(answered)) => queue.work(chosen, QUIETLY);
  await work();
  const run = async (command, ...words) => {
    const self = new FakeProcess({ environment: { PICO_ENDPOINT: url() } });
    const exitCode = await runProgram(["queue", command, queue.name, ...words], self);
    return { exitCode, stdout: self.outputText, stderr: self.errorText };
  };
  return { queue, refs, jobs: refs.map((ref) => queue.job(ref)), answered, work, run };
}

const refusal = (code, text) => ({ code, message: expect.stringContaining(text) });

describe("the dead letter of a job that has taken messages", () => {
  const noteOn = (messages) => expect.stringContaining(`This dead letter also holds ${messages} among its steps`);

  test("says how many in its lookup, in the list and on the command line", async () => {
    const { queue, refs, jobs, run } = await afterDeath(["a", "b", "bad"]);
    const note = noteOn("2 later messages");
    expect(await jobs[0].describe()).toMatchObject({ state: "dead", error: note });
    expect(await deadErrors(queue)).toEqual([note]);
    expect((await run("dead")).stdout).toEqual(note);
    expect((await run("job", refs[0])).stdout).toEqual(note);
  });

  test("has the current number, and only that, after a redrive or a rerun", async () => {
    const { queue, jobs, work } = await afterDeath(["a", "bad"], debounce);
    expect(await deadErrors(queue)).toEqual([noteOn("1 later message")]);
    await queue.redrive();
    await work();
    expect((await deadErrors(queue))[0].match(/holds \d+/g)).toEqual(["holds 1"]);
    await jobs[0].rerun();
    await queue.describe();
    await queue.send("c", { key: "customer" });
    await work();
    expect(await deadErrors(queue)).toEqual([noteOn("2 later messages")]);
  });

  test("differs from that of a job which has only waited for one", async () => {
    const { queue, work } = await afterDeath(["a", "bad"], debounce);
    await queue.send("bad", { key: "other" });
    await work();
    expect((await deadErrors(queue)).map((error) => error.includes("also holds"))).toEqual([true, false]);
  });

  test("lets the handler of a dead-letter queue read them", async () => {
    const failed = await newQueue({ body: unchecked() });
    await afterDeath(["a", "b", "bad"], debounce, { deadLetters: `/${failed.name}` });
    const seen = [];
    const readMessages = async (job) => {
      const headers = Object.fromEntries(job.headers.map(({ name, value }) => [name, new TextDecoder().decode(value)]));
      const taker = client().queue(headers["pico-dead-queue"]).job(headers["pico-dead-ref"]);
      const messages = (await taker.steps()).filter(({ took }) => took !== undefined).map(({ value }) => value);
      seen.push(headers["pico-dead-taken-messages"], [job.data, ...messages]);
    };
    await failed.work(readMessages, { untilEmpty: true });
    expect(seen).toEqual(["2", ["a", "b", "bad"]]);
  });
});

describe("a rerun that gives a job with messages a new body", () => {
  test("is refused unless it is forced, and then replaces only the first body", async () => {
    const { jobs, work } = await afterDeath(["bad", "b", "c"], debounce);
    const remedy = refusal("bad_request", "has taken 2 later messages, and a new body would replace only the job's own; to correct one");
    await expect(jobs[0].rerun({ value: "a", keepSteps: true })).rejects.toMatchObject(remedy);
    await jobs[0].rerun({ value: "a", keepSteps: true, force: true });
    await work();
    expect(await jobs[0].result()).toEqual(["a", "b", "c"]);
  });

  test("needs no force if the job has only waited for one", async () => {
    const { jobs } = await afterDeath(["bad"], debounce);
    expect(await jobs[0].rerun({ value: "a", keepSteps: true })).toBeString();
  });

  test("needs --force on the command line", async () => {
    const { refs, run } = await afterDeath(["bad", "b"], debounce);
    const words = [refs[0], "--keep-steps", "--body", '"a"'];
    expect(await run("rerun", ...words)).toMatchObject({ exitCode: 1, stderr: expect.stringContaining("has taken 1 later message,") });
    expect(await run("rerun", ...words, "--force")).toMatchObject({ exitCode: 0 });
  });
});

describe("a rerun of a message with a new value", () => {
  test("goes on from that message, and repeats no earlier step", async () => {
    const { queue, jobs, answered, work } = await afterDeath(["a", "b", "bad"]);
    const ref = await jobs[2].rerun({ value: "c" });
    expect(await jobs[2].describe()).toMatchObject({ outcome: "taken", takenBy: ref });
    await queue.send("d", { key: "customer" });
    await work();
    expect(answered).toEqual(["a", "b", "c", "d"]);
    for (const job of jobs) expect(await job.result()).toEqual(answered);
  });

  test("repeats the steps after that message, with the later messages", async () => {
    const { jobs, answered, work } = await afterDeath(["a", "b", "c", "bad"]);
    await jobs[1].rerun({ value: "B" });
    await work();
    await jobs[3].rerun({ value: "d" });
    await work();
    expect(answered).toEqual(["a", "b", "c", "B", "c", "d"]);
    expect(await jobs[0].result()).toEqual(["a", "B", "c", "d"]);
  });

  test("keeps all steps if the job has not reached the message again", async () => {
    const { jobs, answered, work } = await afterDeath(["a", "b", "bad"]);
    await jobs[0].rerun({ from: "answer 0" });
    await work((job) => job.step("answer 0", () => "A").then(() => Promise.reject(new Error("crash"))));
    await jobs[2].rerun({ value: "c" });
    await work();
    expect(await jobs[0].result()).toEqual(["A", "b", "c"]);
    expect(answered).toEqual(["a", "b", "b", "c"]);
  });

  test("can start at an earlier step", async () => {
    const { jobs, answered, work } = await afterDeath(["a", "b", "bad"]);
    await jobs[2].rerun({ value: "c", from: "answer 1" });
    await work();
    expect(answered).toEqual(["a", "b", "b", "c"]);
  });

  test("tells two messages with the same new value apart", async () => {
    const { jobs, work } = await afterDeath(["a", "bad 1", "bad 2"], debounce);
    await jobs[1].rerun({ value: "" });
    await work();
    await jobs[2].rerun({ value: "" });
    await work();
    expect(await jobs[0].result()).toEqual(["a", "", ""]);
  });

  test("returns the same job when it is repeated, until that has died", async () => {
    const { jobs, work } = await afterDeath(["a", "bad"]);
    const ref = await jobs[1].rerun({ value: "bad too" });
    expect(await jobs[1].rerun({ value: "bad too" })).toBe(ref);
    await expect(jobs[1].rerun({ value: "b" })).rejects.toMatchObject(refusal("conflict", `by ${ref}, which is not dead`));
    await work();
    await expect(jobs[1].rerun({ value: "bad too" })).rejects.toMatchObject(refusal("conflict", `the job ${ref} has died with it`));
  });

  test("needs a value that a message can have", async () => {
    const { queue, refs, jobs } = await afterDeath(["a", "bad"]);
    const untyped = client().queue(queue.name).job(refs[1]);
    await expect(untyped.rerun()).rejects.toMatchObject(refusal("conflict", `by ${refs[0]}, so it cannot run by itself`));
    await expect(untyped.rerun({ value: null })).rejects.toMatchObject(refusal("bad_request", "its body is null"));
    await expect(untyped.rerun({ value: new Uint8Array([1]) })).rejects.toMatchObject(refusal("bad_request", "not JSON"));
    expect(await jobs[0].describe()).toMatchObject({ state: "dead" });
  });

  test("needs force if it would forget a compensation", async () => {
    const saga = async (job) => {
      await job.step("charge", () => 1);
      await job.next("address", 0);
      await job.next("confirmation", 0);
      await job.step("refund", () => 1);
      throw new Error("not confirmed");
    };
    const { jobs } = await afterDeath(["order", "address"], saga);
    await expect(jobs[1].rerun({ value: "other" })).rejects.toMatchObject(refusal("bad_request", 'forget "refund"'));
    expect(await jobs[1].rerun({ value: "other", force: true })).toBeString();
  });

  test("works from the command line", async () => {
    const { refs, jobs, work, run } = await afterDeath(["a", "bad"]);
    const { exitCode, stdout, stderr } = await run("rerun", refs[1], "--body", '"b"');
    expect(stderr).toContain(`taken as a message by ${refs[0]}, so this corrects the message`);
    expect([exitCode, stdout]).toEqual([0, `${(await jobs[1].describe()).takenBy}\n`]);
    await work();
    expect(await jobs[0].result()).toEqual(["a", "b"]);
  });
});
