/** `pico queue redrive --children` and `pico queue rerun`. */
import { expect, test } from "bun:test";
import { z } from "zod";
import { runProgram } from "../../../src/cli/program.ts";
import { defineQueue } from "../../../src/client/index.ts";
import { CallScene } from "../../client/queue/call-scene.ts";
import { fail } from "../../client/queue/step-scene.ts";
import { eventually } from "../../support/eventually.ts";
import { FakeProcess, type FakeProcessOptions } from "../fake-process.ts";

const NAME = '<b>&"é';
const TERMINAL = { isInputTerminal: true, isErrorsTerminal: true };

/** Returns a parent that has gone on without the dead child of its call `NAME`, and has then died of the child of `bill`. */
async function withDeadParent() {
  const scene = await CallScene.withParent({ attemptsMax: 1 });
  const handler = async (message) => {
    await message.step("fetch", () => 1);
    await message.callEach(NAME, scene.children, [{ value: 1 }]);
    return message.call("bill", scene.children, 7);
  };
  for (let round = 1; round <= 2; round++) {
    await scene.deliver(handler);
    await scene.runChildren(fail);
  }
  await scene.deliver(handler);
  return withCommands(scene);
}

async function withCommands(scene: CallScene) {
  const run = async (command: string, words: string[], options: FakeProcessOptions = {}) => {
    const self = new FakeProcess({ environment: { PICO_ENDPOINT: scene.node.url }, ...options });
    const exitCode = await runProgram(["queue", command, "jobs", ...words], self);
    return { exitCode, stdout: self.outputText, stderr: self.errorText };
  };
  return Object.assign(scene, { run, ref: (await scene.job.describe()).ref });
}

test.each(["a reference", "a filter", "all letters"])("--children with %s suggests a rerun for a skipped call", async (selection) => {
  await using scene = await withDeadParent();
  const words = { "a reference": [scene.ref], "a filter": ["--text", "order"], "all letters": [] }[selection];
  const { exitCode, stdout, stderr } = await scene.run("redrive", [...words, "--children"]);
  expect([exitCode, stdout]).toEqual([0, selection === "a filter" ? `${scene.ref}\n` : ""]);
  expect(stderr).toContain("redriven=2\n");
  expect(stderr).toContain(`pico queue rerun jobs ${scene.ref} --from STEP --endpoint ${scene.node.url}\n`);
  expect(stderr).toContain("the earliest step that the job has undone");
  expect(stderr).toContain("retry each with pico queue retry, and then the job");
  expect(await scene.children.describe()).toMatchObject({ ready: 1, dead: 1 });
  expect((await scene.run("redrive", [...words, "--children"])).stderr).toStartWith("redriven=0\n");
});

test.each([[[]], [["--text", "no luck"]]])("a redrive with %j skips a child whose parent has gone on, and says so", async (filter) => {
  await using scene = await withDeadParent();
  const self = new FakeProcess({ environment: { PICO_ENDPOINT: scene.node.url } });
  expect(await runProgram(["queue", "redrive", scene.children.name, ...filter], self)).toBe(0);
  expect(self.errorText).toMatch(/^redriven=1\npico: the redrive has skipped 1 dead letter, because .* its parent may have gone on/);
  expect(await scene.children.describe()).toMatchObject({ ready: 1, dead: 1 });
});

test("a new body without --from is refused before the question", async () => {
  await using scene = await withDeadParent();
  const { exitCode, stderr } = await scene.run("rerun", [scene.ref, "--body", "7"], { ...TERMINAL, input: "y\n" });
  expect([exitCode > 0, stderr]).toEqual([true, expect.stringContaining("the job has stored steps")]);
  expect(stderr).not.toContain("Rerun the job?");
});

test("--keep-steps corrects the body, and repeats nothing", async () => {
  await using scene = await withDeadParent();
  const { exitCode, stderr } = await scene.run("rerun", [scene.ref, "--keep-steps", "--body", "7"]);
  expect([exitCode, stderr]).toEqual([0, expect.stringMatching(/^kept=[1-9]\d* repeated=0\n/)]);
});

test.each([
  ["lists the kept steps if a refund has made the failure final", true],
  ["does not call a failure final that nothing has followed", false],
])("before its question, a rerun %s", async (_what, hasRefund) => {
  await using scene = await withCommands(await CallScene.withParent({ attemptsMax: 1 }));
  await scene.deliver(async (job) => {
    await job.step("charge", () => 1);
    await job.step("ship", fail).catch(async (error) => {
      if (hasRefund) await job.step("refund", () => 1);
      throw error;
    });
  });
  const { stderr } = await scene.run("rerun", [scene.ref, "--from", "ship", ...(hasRefund ? ["--force"] : [])], {
    ...TERMINAL,
    input: "y\n",
  });
  const warning = / {2}step "refund"\npico: the failure of the step "ship" is final.*:\n {2}step "charge"\n.*Rerun the job\?/;
  expect(stderr).toMatch(hasRefund ? warning : / {2}step "ship"\n.*Rerun the job\?/);
  expect((await scene.job.describe()).state).toBe("done");
});

test.each([[[]], [["--yes"]]])(
  "a rerun with %j that would forget a refund is refused without a question, and names --force",
  async (flags) => {
    await using scene = await withCommands(await CallScene.withParent({ attemptsMax: 1 }));
    await scene.deliver(async (job) => {
      await job.step("charge", () => 1);
      await job.step("ship", fail).catch(() => job.step("refund", () => 1).then(fail));
    });
    const { exitCode, stderr } = await scene.run("rerun", [scene.ref, "--from", "ship", ...flags], { ...TERMINAL, input: "y\n" });
    expect([exitCode, stderr]).toEqual([1, expect.stringContaining("confirm with --force")]);
    expect(stderr).not.toContain("Rerun the job?");
    expect((await scene.job.describe()).state).toBe("dead");
  },
);

test.each([[[]], [["--text", "no luck"]]])("a redrive with %j skips a job whose id a newer one has taken", async (filter) => {
  await using scene = await withCommands(await CallScene.withParent({ attemptsMax: 1, deduplicationMs: 1000 }));
  await scene.deliver(() => {});
  await scene.queue.send("first", { id: "order" });
  await scene.deliver(fail);
  await eventually(async () => (await Array.fromAsync(scene.queue.deadLetters())).length === 1);
  await scene.cluster.clock.advance(2000);
  await scene.queue.send("second", { id: "order" });
  const { stderr } = await scene.run("redrive", filter);
  expect(stderr).toMatch(/^redriven=0\npico: the redrive has skipped 1 dead letter, because a newer job has taken its id/);
});

test("the description of a queue says how many children wait for a dead parent", async () => {
  await using scene = await withCommands(await CallScene.withParent({ attemptsMax: 1 }));
  const failLater = () => eventually(async () => (await scene.callNames()).includes("bill")).then(fail);
  await scene.deliver((job) => Promise.all([job.call("bill", scene.children, 7), job.step("charge", failLater)]));
  expect(await scene.children.receive()).toEqual([]);
  const self = new FakeProcess({ environment: { PICO_ENDPOINT: scene.node.url } });
  await runProgram(["queue", "describe", scene.children.name], self);
  expect(self.errorText).toContain("waiting for a dead parent: 1 of the 1 ready");
});

test("a plain redrive leaves the children dead, and mentions --children", async () => {
  await using scene = await withDeadParent();
  expect((await scene.run("redrive", [scene.ref])).stderr).toMatch(/^redriven=1\npico: .*--children\n$/);
  expect(await scene.children.describe()).toMatchObject({ ready: 0, dead: 2 });
});

test("without a terminal, a rerun lists the repeated steps, does not ask, and prints only the new reference", async () => {
  await using scene = await withDeadParent();
  const { exitCode, stdout, stderr } = await scene.run("rerun", [scene.ref, "--from", NAME, "--force", "--body", "12345678901234567890"]);
  const { duplicateOf } = await scene.job.describe();
  expect([exitCode, stdout]).toEqual([0, `${duplicateOf}\n`]);
  expect(stderr).toMatch(/^kept=1 repeated=2\npico: .*a repeated charge charges again:\n {2}call "<b>&\\"é"\n {2}call "bill"\n/);
  expect(stderr).toMatch(/\npico: the failure of the call "<b>&\\"é" is final.*:\n {2}step "fetch"\n$/);
  expect((await scene.queue.job(duplicateOf).describe()).message?.text()).toBe("12345678901234567890");
  expect((await scene.run("job", [scene.ref])).stderr).toContain(`has been rerun, and goes on as ${duplicateOf}`);
  expect(JSON.parse((await scene.run("job", [scene.ref, "--json"])).stdout).replacedBy).toBe(duplicateOf);

  await scene.deliver(fail);
  const again = await scene.run("rerun", [scene.ref]);
  expect(again.stderr).toContain(`its replacement ${duplicateOf}`);
  expect(await Array.fromAsync(scene.queue.jobs())).toMatchObject([{ ref: again.stdout.trim(), state: "ready" }]);
});

test.each([
  { input: "y\n", flags: [], state: "done" },
  { input: "", flags: ["--yes"], state: "done" },
  { input: "\n", flags: [], state: "dead" },
  { input: "", flags: [], state: "dead" },
])("on a terminal, a rerun with %j", async ({ input, flags, state }) => {
  await using scene = await withDeadParent();
  const { exitCode, stderr } = await scene.run("rerun", [scene.ref, ...flags], { ...TERMINAL, input });
  expect(stderr.includes('call "bill"\nRerun the job? [y/N] ')).toBe(flags.length === 0);
  expect([exitCode, (await scene.job.describe()).state]).toEqual([state === "dead" ? 1 : 0, state]);
});

test("an empty or unknown step, an empty body and a malformed reference change nothing", async () => {
  await using scene = await withDeadParent();
  const problems = [
    { words: [scene.ref, "--from", ""], text: "is empty" },
    { words: [scene.ref, "--body", ""], text: "is empty" },
    { words: [scene.ref, "--from", "parse"], text: '"parse"' },
    { words: ["order-7"], text: 'no job has the id "order-7"' },
  ];
  for (const { words, text } of problems) {
    const { exitCode, stdout, stderr } = await scene.run("rerun", words);
    expect([exitCode > 0, stdout, stderr]).toEqual([true, "", expect.stringContaining(text)]);
  }
  expect((await scene.job.describe()).state).toBe("dead");
});

test.each([[[]], [["--text", "e"]]])("--children %j leaves a child dead whose parent in the same queue has gone on", async (filter) => {
  await using scene = await withCommands(await CallScene.withParent({ attemptsMax: 1 }));
  const handler = async (message) => {
    if (message.json() !== "order") return fail();
    await message.callEach("pay", scene.queue, [{ value: 1 }]);
    return message.call("bill", scene.queue, 7);
  };
  // The parent has three deliveries, and each child one.
  for (let delivery = 1; delivery <= 5; delivery++) await scene.deliver(handler);
  expect((await scene.queue.describe()).dead).toBe(3);
  const { stdout, stderr } = await scene.run("redrive", [...filter, "--children"]);
  expect((await Array.fromAsync(scene.queue.deadLetters())).map((letter) => letter.json())).toEqual([1]);
  expect(stdout).toBe(filter.length === 0 ? "" : `${scene.ref}\n`);
  expect(stderr).toContain("redriven=2\n");
  expect(stderr).toContain(filter.length === 0 ? "has skipped 1 dead letter" : 'the call "pay" keeps 1 dead child');
  if (filter.length > 0) expect(stderr).toContain("the earliest step that the job has undone");
});

test.each(["a reference", "all letters"])("--children with %s keeps its count after a lost response", async (selection) => {
  await using scene = await withDeadParent();
  let isLost = false;
  await using proxy = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    async fetch(request) {
      const { pathname, search } = new URL(request.url);
      const body = await request.text();
      const response = await fetch(scene.node.url + pathname + search, { method: request.method, body: body || null });
      if (isLost || !body.includes("cursor")) return response;
      isLost = true;
      return new Response("the node has not responded", { status: 504 });
    },
  });
  const words = selection === "a reference" ? [scene.ref] : [];
  const { exitCode, stderr } = await scene.run("redrive", [...words, "--children", "--endpoint", proxy.url.origin]);
  expect([exitCode, stderr]).toEqual([0, expect.stringContaining("redriven=2\n")]);
  expect(await scene.children.describe()).toMatchObject({ ready: 1, dead: 1 });
});

test("a confirmation does not apply to a job that has run since its steps were listed", async () => {
  await using scene = await withDeadParent();
  const self = new FakeProcess({ environment: { PICO_ENDPOINT: scene.node.url }, ...TERMINAL, input: "y\n" });
  const read = self.input.read.bind(self.input);
  self.input.read = async (buffer) => {
    await scene.job.retry();
    await scene.cluster.clock.advance(10);
    await scene.deliver((message) => message.step("charge", () => 1).then(fail));
    return read(buffer);
  };
  expect(await runProgram(["queue", "rerun", "jobs", scene.ref], self)).toBe(1);
  expect(self.errorText).toContain("since its steps were listed");
  expect((await scene.job.describe()).state).toBe("dead");
});

test("a rerun gives up at the first refusal of its preview", async () => {
  await using scene = await withCommands(await CallScene.withParent({ attemptsMax: 1 }));
  await scene.deliver(fail);
  await scene.job.rerun();
  const rerunMethods: string[] = [];
  await using proxy = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    fetch({ url, method }) {
      const { pathname, search } = new URL(url);
      if (pathname.endsWith("/rerun")) rerunMethods.push(method);
      return fetch(scene.node.url + pathname + search, { method });
    },
  });
  const words = [scene.ref, "--from", "charge", "--retry-sec", "2", "--endpoint", proxy.url.origin];
  const { exitCode, stderr } = await scene.run("rerun", words);
  expect([exitCode, stderr, rerunMethods]).toEqual([1, expect.stringContaining("the job is not dead"), ["GET"]]);
});

test.each([
  ["redrive", "redriven=1\n"],
  ["retry", "retried=true\n"],
])("%s follows an old reference to the dead replacement", async (command, report) => {
  await using scene = await withDeadParent();
  await scene.run("rerun", [scene.ref]);
  await scene.deliver(fail);
  expect((await scene.run(command, [scene.ref])).stderr).toBe(report);
  expect(await scene.queue.describe()).toMatchObject({ ready: 1, dead: 0 });
});

test.each([[[]], [["--children"]]])("a redrive of an old reference with %j names the replacement's invalid signal", async (flags) => {
  await using scene = await withDeadParent();
  await scene.run("rerun", [scene.ref]);
  await scene.job.signal("approval", 7);
  const signals = { approval: z.boolean() };
  const typed = defineQueue(scene.client, "jobs", { body: z.string(), signals });
  const stop = new AbortController();
  await typed.work((job) => job.waitFor("approval", 60_000).finally(() => stop.abort()), { signal: stop.signal, onError() {} });
  expect((await scene.run("redrive", [scene.ref, ...flags])).stderr).toContain('still has the invalid signal "approval"');
});

test.each([
  { place: "in a step", handler: (message) => message.step("charge", fail), flags: ["--from", "charge"], ending: ':\n  step "charge"\n' },
  { place: "outside any step", handler: fail, flags: [], ending: "\n" },
])("a rerun of a job that has failed $place warns of a second charge", async ({ handler, flags, ending }) => {
  await using scene = await withCommands(await CallScene.withParent({ attemptsMax: 1 }));
  await scene.deliver(handler);
  expect((await scene.run("rerun", [scene.ref, ...flags])).stderr).toEndWith(`a repeated charge charges again${ending}`);
});
