import { expect, test } from "bun:test";
import { PermanentError, route, StepError, unchecked } from "../../src/client/index.ts";
import { failEachStepOnce, fastForward } from "../../src/testing/index.ts";
import { useSharedNode } from "../client/queue/typed/shared-node.ts";

const DAY_MS = 86_400_000;
const SCHEMAS = { body: unchecked(), result: unchecked(), signals: { approval: unchecked() } };
/** A failure that used an attempt would end the job, and one with a backoff would make the test hang. */
const SETTINGS = { attemptsMax: 1, backoffMs: DAY_MS, backoffMaxMs: DAY_MS };
const { client, newQueue } = useSharedNode();

/** Runs one job with the wrapped handler, and returns its result. `errors` gets what `onError` gets. */
async function run(handler, errors = []) {
  const queue = await newQueue(SCHEMAS, SETTINGS);
  const job = queue.job(await queue.send(null));
  await queue.work(failEachStepOnce(handler), { untilEmpty: true, onError: (error) => errors.push(error) });
  return job.result();
}

class Pool {
  usedCount = 0;

  connect() {
    this.usedCount += 1;
    return { release: () => (this.usedCount -= 1) };
  }
}

async function payAndShip(job) {
  return [await job.step("pay", () => "paid"), await job.step("ship", () => "shipped")];
}

test("a handler that releases its connection in a finally leaks one for each step", async () => {
  const pool = new Pool();
  const result = await run(async (job) => {
    const connection = pool.connect();
    try {
      return await payAndShip(job);
    } finally {
      connection.release();
    }
  });
  expect([result, pool.usedCount]).toEqual([["paid", "shipped"], 2]);
});

test("a handler that releases its connection with defer leaks none", async () => {
  const pool = new Pool();
  const result = await run((job) => {
    job.defer(pool.connect().release);
    return payAndShip(job);
  });
  expect([result, pool.usedCount]).toEqual([["paid", "shipped"], 0]);
});

test("code outside steps runs again, each function runs once as attempt 1, and neither catch nor onError sees a failure", async () => {
  const events = [];
  const errors = [];
  await run(async (job) => {
    events.push("top");
    for (const name of ["pay", "ship"]) {
      await job.step(name, () => events.push(`${name} ${job.attempt}`), { attemptsMax: 1 }).catch((error) => errors.push(error));
    }
    events.push("end");
  }, errors);
  expect(events).toEqual(["top", "top", "pay 1", "top", "ship 1", "end", "top", "end"]);
  expect(errors).toEqual([]);
});

test("each job of a plain queue has its own failures, and one without steps runs once", async () => {
  const queue = client().queue("plain");
  await queue.create(SETTINGS);
  const counts = { first: 0, second: 0, none: 0 };
  for (const name of Object.keys(counts)) await queue.send(name);
  const handler = async (job) => {
    counts[job.json()] += 1;
    if (job.json() !== "none") await job.step("pay", () => {});
  };
  await queue.work(failEachStepOnce(handler), { untilEmpty: true });
  expect(counts).toEqual({ first: 3, second: 3, none: 1 });
});

test("a step's own failure still reaches its catch", async () => {
  const result = await run((job) =>
    job
      .step("ship", () => Promise.reject(new PermanentError("no route")))
      .catch((error) => job.step("refund", () => error instanceof StepError && error.message)),
  );
  expect(result).toBe("no route");
});

test("a step beside one that fails permanently is not held back like the loser of a race", async () => {
  const errors = [];
  const ship = () => {
    throw new PermanentError("no route");
  };
  const result = await run(async (job) => {
    const outcomes = await Promise.allSettled([job.step("ship", ship), job.step("pay", () => "paid")]);
    return outcomes.map(({ status }) => status);
  }, errors);
  expect([result, errors.map(({ message }) => message)]).toEqual([["rejected", "fulfilled"], ["no route"]]);
});

test("a step beside one that ends a Promise.all still runs before the compensation", async () => {
  const events = [];
  const bookHotel = () => {
    throw new PermanentError("no room");
  };
  await run((job) =>
    Promise.all([job.step("hotel", bookHotel), job.step("flight", () => events.push("flight"))]).catch(() =>
      job.step("undo", () => events.push("undo")),
    ),
  );
  expect(events).toEqual(["flight", "undo"]);
});

test("a step that compensates a failure still fails once", async () => {
  let catchCount = 0;
  await run((job) =>
    job.step("ship", () => Promise.reject(new PermanentError("no route"))).catch(() => ++catchCount && job.step("refund", () => {})),
  );
  expect(catchCount).toBe(3);
});

test("a step within another does not make the outer function run again", async () => {
  let outerCount = 0;
  const result = await run((job) => job.step("outer", async () => [++outerCount, await job.step("inner", () => "packed")]));
  expect(result).toEqual([1, "packed"]);
});

test.each([
  ["first", (branches) => branches],
  ["last", (branches) => branches.toReversed()],
])("a quick branch of several steps that starts %s still wins against a slow step", async (_, arrange) => {
  const decided = Promise.withResolvers();
  const result = await run(async (job) => {
    const branches = [() => payAndShip(job), () => job.step("slow", () => decided.promise)];
    const winner = await Promise.race(arrange(branches).map((start) => start()));
    decided.resolve("too late");
    return winner;
  });
  expect(result).toEqual(["paid", "shipped"]);
});

test("steps beside an open wait fail, and still win against a sleep under fastForward", async () => {
  const queue = await newQueue(SCHEMAS, SETTINGS);
  const job = queue.job(await queue.send(null));
  let count = 0;
  const handler = (job) => {
    count += 1;
    return Promise.race([payAndShip(job), job.sleep("deadline", DAY_MS), job.waitFor("approval", DAY_MS)]);
  };
  await Promise.all([queue.work(failEachStepOnce(handler), { untilEmpty: true }), fastForward(job)]);
  expect([await job.result(), count]).toEqual([["paid", "shipped"], 4]);
});

test("a child is sent once, and the steps before and after its call fail", async () => {
  const [parents, children] = [await newQueue(SCHEMAS, SETTINGS), await newQueue(SCHEMAS, SETTINGS)];
  const job = parents.job(await parents.send(null));
  const events = [];
  const parent = async (job) => {
    await job.step("pay", () => events.push("pay"));
    const label = await job.call("label", children, "ada");
    events.push("labelled");
    return job.step("ship", () => label);
  };
  const child = (job) => job.step("print", () => events.push("print") && `for ${job.data}`);
  const routes = route(parents.handler(failEachStepOnce(parent)), children.handler(failEachStepOnce(child)));
  await client().work(...routes, { untilEmpty: true, concurrency: 2 });
  expect(await job.result()).toBe("for ada");
  expect(events).toEqual(["pay", "print", "labelled", "labelled", "labelled"]);
});

test("a step does not fail while a call is open, so that the child gains no lead", async () => {
  const children = await newQueue(SCHEMAS, SETTINGS);
  let count = 0;
  const result = await run((job) => {
    count += 1;
    return Promise.race([job.step("cache", () => "cached"), job.call("fetch", children, null)]);
  });
  expect([result, count]).toEqual(["cached", 1]);
});

test("a job that takes the next jobs of its key gets each of them once", async () => {
  const queue = await newQueue(SCHEMAS, { ...SETTINGS, ordered: true });
  const refs = [];
  for (const text of ["a", "b", "c"]) refs.push(await queue.send(text, { key: "ada" }));
  const answered = [];
  const handler = async (job) => {
    const answers = [];
    for (let text = job.data; text !== undefined; text = await job.next(`message ${answers.length}`, 0)) {
      answers.push(await job.step(`answer ${answers.length}`, () => answered.push(text) && text.toUpperCase()));
    }
    return answers;
  };
  await queue.work(failEachStepOnce(handler), { untilEmpty: true });
  expect(await queue.job(refs[0]).result()).toEqual(["A", "B", "C"]);
  expect(answered).toEqual(["a", "b", "c"]);
});

test("a job whose steps have other names in each delivery ends, and has repeated their effects", async () => {
  let effectCount = 0;
  await run(async (job) => {
    for (const name of ["pay", "ship"]) await job.step(`${name} ${crypto.randomUUID()}`, () => ++effectCount);
  });
  expect(effectCount).toBe(4);
});

test("a reader gets each report once", async () => {
  const queue = await newQueue({ ...SCHEMAS, progress: unchecked() }, SETTINGS);
  const job = queue.job(await queue.send(null));
  const handler = async (job) => {
    for (const name of ["pay", "ship"]) {
      await job.report("working");
      await job.step(name, () => job.report(name));
    }
    await job.report("done");
  };
  await queue.work(failEachStepOnce(handler), { untilEmpty: true });
  const reports = [];
  await job.result({ onProgress: (report) => reports.push(report) });
  expect(reports).toEqual(["working", "pay", "working", "ship", "done"]);
});

test("a handler that only waits starts again after it has returned", async () => {
  let returnCount = 0;
  await run((job) => job.waitFor("approval", 0).then(() => ++returnCount));
  expect(returnCount).toBe(2);
});

test("later steps fail although a failed step does not start again", async () => {
  let count = 0;
  await run(async (job) => {
    if (++count === 1) await job.step("greet", () => {});
    await job.step("pay", () => {});
  });
  expect(count).toBe(4);
});

test("a mistake in a step is reported as without the wrapper", async () => {
  await expect(run((job) => job.step("pay", 7))).rejects.toThrow("has a number in place of a function");
});

test.each(["step", "sleep", "waitFor", "next", "call", "callEach"])("a destructured %s fails as without the wrapper", async (name) => {
  const queue = client().queue(`destructured-${name}`);
  await queue.create(SETTINGS);
  const job = queue.job(await queue.send(null));
  const handler = ({ [name]: method }) => method("pay", () => {});
  await queue.work(failEachStepOnce(handler), { untilEmpty: true, onError: () => {} });
  expect((await job.describe()).error).toContain(`${name} was called without its job`);
});

test("anything but a handler of work is refused", async () => {
  expect(() => failEachStepOnce({})).toThrow("failEachStepOnce got an object; pass the handler of work");
  await expect(failEachStepOnce(() => {})([])).rejects.toThrow("use it with work, and not workBatch");
});
