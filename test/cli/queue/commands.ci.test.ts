/** The queue commands, against a real node and with real child processes. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { runProgram } from "../../../src/cli/program.ts";
import { PicoClient } from "../../../src/client/index.ts";
import { refPrefixOf } from "../../../src/wire/jobs.ts";
import { type ServingNode, serveNode } from "../../support/command.ts";
import { eventually } from "../../support/eventually.ts";
import { untilInView } from "../../support/fair-queue.ts";
import { makeTemporaryFolder, type TemporaryFolder } from "../../support/temporary-folder.ts";
import { FakeProcess } from "../fake-process.ts";

setDefaultTimeout(180_000);

let folder: TemporaryFolder;
let node: ServingNode;
let client: PicoClient;

beforeAll(async () => {
  folder = await makeTemporaryFolder();
  node = await serveNode(join(folder.path, "data"));
  client = new PicoClient({ url: node.picoUrl });
});

afterAll(async () => {
  await node.stop();
  await folder[Symbol.asyncDispose]();
});

/** Starts `pico queue LINE WORDS...` in this process. A command that it runs finds the temporary folder in `$OUT`. */
function start(line: string, { input = "", words = [] as readonly string[] } = {}) {
  const self = new FakeProcess({ input, environment: { PICO_ENDPOINT: node.picoUrl, PATH: process.env.PATH, OUT: folder.path } });
  let listener = (_signal: string) => {};
  const onStopSignal = (given: typeof listener) => {
    listener = given;
  };
  const exited = runProgram(["queue", ...line.split(" "), ...words], Object.assign(self, { onStopSignal }));
  const result = exited.then((exitCode) => ({ exitCode, output: self.outputText, errors: self.errorText }));
  return Object.assign(result, { interrupt: () => listener("SIGINT") });
}

const shell = (script: string) => ({ words: ["--", "sh", "-c", script] });
const pathOf = (name: string) => join(folder.path, name);

async function bodiesOf(queue: string): Promise<string[]> {
  return (await client.queue(queue).receive({ max: 100, waitMs: 10_000 })).map((message) => message.text());
}

test("a command's exit code decides what becomes of a message, which it gets only on stdin", async () => {
  expect(await start("create mail --attempts-max 2 --backoff 0")).toMatchObject({ exitCode: 0, errors: "created=true\n" });
  const hostile = `$(touch ${pathOf("injected")}); \`id\` "'`;
  expect(await start("send mail --key k1", { words: [hostile] })).toMatchObject({ exitCode: 0, errors: "sent=1\n" });
  expect(await start("send mail", { input: "fail\nreject\n" })).toMatchObject({ exitCode: 0, errors: "sent=2\n" });
  const script = `body=$(cat); case $body in fail) echo "attempt $PICO_MESSAGE_ATTEMPT" >&2; exit 3;; reject) exit 65;; esac
    printf '%s|' "$body" "$PICO_QUEUE" "$PICO_MESSAGE_KEY" "$PICO_MESSAGE_POSITION" >"$OUT/mail"`;
  const { exitCode, errors } = await start("work mail --until-empty", shell(script));
  expect([exitCode, readFileSync(pathOf("mail"), "utf8"), existsSync(pathOf("injected"))]).toEqual([0, `${hostile}|mail|k1|0|`, false]);
  expect(errors).toContain("attempt 1\npico: attempt 1 of message 1 failed: exit code 3: attempt 1\n");
  expect(
    (await start("dead mail")).output
      .replaceAll(/\t20[^\t]+Z/g, "")
      .trimEnd()
      .split("\n")
      .sort(),
  ).toEqual(["1\t2\texit code 3: attempt 2\tfail", "2\t1\texit code 65\treject"]);
  expect(JSON.parse((await start("dead mail --json --limit 1")).output)).toHaveProperty("error");
  expect((await start("describe mail")).output).toStartWith("name=mail ready=0 leased=0 delayed=0 dead=2 oldest=0s\nsource=/mail ");
  expect((await start("set mail --attempts-max none --lease 1m")).output).toContain("lease=1m attempts-max=none");
  expect((await start("ls ma*")).output).toBe("mail\n");
  expect((await start("redrive mail")).errors).toBe("redriven=2\n");
  expect((await start("purge mail")).errors).toBe("purged=2\n");
  expect((await start("delete mail")).errors).toBe("deleted=true\n");
  expect((await start("describe mail")).errors).toContain('there is no queue "mail"; create it with pico queue create mail');
});

test.each([
  ["lines", "", "\ufeffone\r\n\r\n[INFO] two\r\n", ["one", "[INFO] two"]],
  ["values", "", '\n{\n  "a": 1\n}\n{"a": 2}\n', ['{"a":1}', '{"a": 2}']],
  ["forced", " --format lines", '{"a"\nb\n', ['{"a"', "b"]],
])("send cuts its input into messages: %s", async (queue, flags, input, bodies) => {
  await start(`create ${queue}`);
  expect(await start(`send ${queue}${flags}`, { input })).toMatchObject({ exitCode: 0, errors: "sent=2\n" });
  expect(await bodiesOf(queue)).toEqual(bodies);
});

test.each([
  ['[{"a":1},{"a":2}]\n', "jq -c '.[]'"],
  ["one\rtwo\r", "carriage returns"],
])("send rejects %j, which would become a single message", async (input, remedy) => {
  await start("create lists");
  expect(await start("send lists", { input })).toMatchObject({ exitCode: 1, errors: expect.stringContaining(remedy) });
});

test("send stops at invalid input, and its advice to resume keeps the delay", async () => {
  await start("create partial");
  const { exitCode, errors } = await start("send partial --delay 1h", { input: '{"a":1}\nnonsense\n{"a":3}\n' });
  expect([exitCode, errors]).toEqual([1, expect.stringContaining("pico queue send partial --from-line 3 --delay 1h --endpoint")]);
  expect(await client.queue("partial").describe()).toMatchObject({ ready: 0, delayed: 1 });
});

test.each([
  ["create q --lease 30", "is not a duration"],
  ["send q x --delay 31d", "is out of range"],
  ["send q --id one", "--id needs MESSAGE"],
  ["send q --unique one", "--unique needs MESSAGE"],
  ["work q -- no-such-program", "write ./no-such-program"],
  ["set q", "no setting is given"],
])("%s is a usage error", async (line, message) => {
  expect(await start(line)).toMatchObject({ exitCode: 2, errors: expect.stringContaining(message) });
});

test("a script that cannot be started stops the worker after one attempt", async () => {
  await start("create unstartable");
  await start("send unstartable", { input: "a\nb\n" });
  writeFileSync(pathOf("crlf.sh"), "#!/bin/sh\r\ntrue\r\n", { mode: 0o755 });
  expect(await start(`work unstartable -- ${pathOf("crlf.sh")}`)).toMatchObject({
    exitCode: 1,
    errors: expect.stringContaining("line endings"),
  });
  expect((await client.queue("unstartable").receive({ max: 2 })).at(-1)).toMatchObject({ seq: 1, attempt: 1 });
});

test("a payload arrives on stdin, and a command that times out is ended", async () => {
  await start("create large --attempts-max 1");
  await client.stream("/large").appendPayload(new Uint8Array(300_000));
  expect(await start("work large --until-empty", shell('wc -c >"$OUT/size"'))).toMatchObject({ exitCode: 0, errors: "" });
  expect(readFileSync(pathOf("size"), "utf8").trim()).toBe("300000");
  await client.queue("large").send(new Uint8Array(300_000));
  expect((await start("work large --until-empty --timeout 1ms -- sleep 600")).errors).toContain("timed out after 1 ms");
});

test("a command that is ended keeps its message until the programs that it started have cleaned up", async () => {
  await start("create cleaning --ordered");
  await start("send cleaning --key k", { input: "a\nb\n" });
  expect((await start("describe cleaning")).errors).toContain("same key: 1 of the 2 ready");
  const program = `trap 'sleep 0.5; touch "$OUT/cleaned"; exit' TERM; touch "$OUT/cleaning"; while true; do sleep 0.02; done`;
  const working = start("work cleaning", shell(`(${program}); true`));
  await eventually("the command runs", async () => existsSync(pathOf("cleaning")));
  working.interrupt();
  working.interrupt();
  await working;
  expect(existsSync(pathOf("cleaned"))).toBe(true);
});

test("the first interrupt lets commands finish, and the second ends them", async () => {
  await start("create stopped --backoff 1h");
  await start("send stopped", { input: "finishes\nhangs\nwaits\n" });
  const working = start("work stopped -c 2", shell('job=$(cat); touch "$OUT/$job"; until [ -e "$OUT/end-$job" ]; do sleep 0.02; done'));
  await eventually("both commands run", async () => existsSync(pathOf("finishes")) && existsSync(pathOf("hangs")));
  working.interrupt();
  writeFileSync(pathOf("end-finishes"), "");
  await eventually("one is acknowledged", async () => (await client.queue("stopped").describe()).leased === 1);
  working.interrupt();
  expect(await working).toMatchObject({ exitCode: 130, errors: expect.stringContaining("ended by SIGTERM") });
  expect(await client.queue("stopped").describe()).toMatchObject({ ready: 1, leased: 0, delayed: 1 });
});

test("single jobs are listed, run now and cancelled, and a command's stdout is their progress and result", async () => {
  await start("create single");
  const ref = (await start("send single abc --output --delay 1h --attempts-max 1")).output.trim();
  const other = (await start("send single other --output")).output.trim();
  expect((await start("jobs single --state delayed")).output).toMatch(new RegExp(`^${ref}\tdelayed\t0\t.+Z\t-\tabc\n$`));
  expect((await start(`retry single ${ref}`)).errors).toBe("retried=true\n");
  expect((await start(`cancel single ${other}`)).errors).toBe("cancelled=true\n");
  expect(JSON.parse((await start(`job single ${ref} --json`)).output)).toMatchObject({ state: "ready", body: "abc" });
  await start("work single --until-empty", shell("echo half; tr a-z A-Z"));
  expect(await start(`result single ${ref}`)).toEqual({ exitCode: 0, output: '"ABC"\n', errors: '"half"\n"ABC"\n' });
  expect(await start(`result single ${other}`)).toMatchObject({ exitCode: 1, errors: expect.stringContaining("was cancelled") });
});

test("numbers in progress and results keep their digits", async () => {
  await start("create digits");
  const printed = (await start("send digits a --output")).output.trim();
  await start("work digits --until-empty -- echo 1234567890123456789");
  expect((await start(`result digits ${printed}`)).output).toBe('"1234567890123456789"\n');
  const posted = (await start("send digits b --output")).output.trim();
  const [{ receipt } = expect.unreachable()] = await client.queue("digits").receive();
  const body = `{"receipt":"${receipt}","progress":[0.12345678901234567890, "\\u00e9"],"result":{\n  "id": 1234567890123456789\n}}`;
  await fetch(`${node.picoUrl}/_sys/queues/digits/messages/${posted}/output`, { method: "POST", body });
  const expected = { exitCode: 0, output: '{"id":1234567890123456789}\n', errors: '0.12345678901234567890\n"é"\n' };
  expect(await start(`result digits ${posted}`)).toEqual(expected);
});

test("the stream of finished jobs is shown only while it is set", async () => {
  await start("create recorded --finished-jobs /recorded/finished");
  expect((await start("describe recorded")).output).toContain(" finished-jobs=/recorded/finished");
  await start("set recorded --finished-jobs none");
  expect((await start("describe recorded")).output).not.toContain("finished-jobs");
  await client.queue("recorded").delete();
});

test("steps and job print the summary of a finished job, and steps prints nothing without one", async () => {
  await start("create summed --finished-jobs /summed/finished --keep-finished 0");
  const queue = client.queue("summed");
  const ref = await queue.send("parent");
  let child = "";
  const stop = new AbortController();
  await queue.work(
    async (message) => {
      if (message.ref !== ref) {
        child = message.ref;
        return;
      }
      await message.step("with\ttab", () => "secret");
      await message.call("bill", queue, "child");
      stop.abort();
    },
    { signal: stop.signal },
  );
  await eventually(async () => (await start(`steps summed ${ref}`)).errors.includes("this is the summary of its steps"));
  expect((await start(`steps summed ${ref}`)).output.replaceAll(/^20[^\t]+Z/gm, "TIME").split("\n")).toEqual([
    "TIME\tstep\twith\\ttab\t-\t-",
    'TIME\tcall\tbill\t-\t{"queue":"summed","succeeded":1,"dead":0,"removed":0,"open":0}',
    "",
  ]);
  const [, call] = (await start(`steps summed ${ref} --children --json`)).output.split("\n");
  expect(JSON.parse(call)).toMatchObject({ summary: true, endedAtMs: expect.any(Number), value: { queue: "summed", refs: [child] } });
  expect(JSON.parse(call).value).toMatchObject({ count: 1, succeeded: 1, dead: 0, removed: 0, open: 0 });
  expect(JSON.parse((await start(`job summed ${ref} --json`)).output).steps).toMatchObject([{ name: "with\ttab" }, { refs: [child] }]);
  expect(await start(`steps summed ${child}`)).toMatchObject({ exitCode: 0, output: "" });
  await start("set summed --finished-jobs none");
  expect(await start(`steps summed ${ref}`)).toEqual({ exitCode: 0, output: "", errors: "" });
  await queue.delete();
});

test("--finished-jobs does not take a word such as off or on for the name of a stream", async () => {
  const queue = client.queue("switched");
  await start("create switched");
  for (const word of ["off", "False", "no", "0", "NONE"]) {
    await start("set switched --finished-jobs /off");
    expect(await queue.describe()).toMatchObject({ finishedJobs: "/off" });
    await start(`set switched --finished-jobs ${word}`);
    expect(await queue.describe()).toMatchObject({ finishedJobs: null });
  }
  for (const word of ["on", "True", "yes", "1", "default"]) {
    expect((await start(`set switched --finished-jobs ${word}`)).errors).toContain(`"${word}" does not name a stream`);
  }
  expect(await queue.describe()).toMatchObject({ finishedJobs: null });
  await queue.delete();
});

test("jobs show how they ended, and result tells a success without a result from a cancel", async () => {
  await start("create ends --history-max 10");
  const send = async (flags: string) => (await start(`send ends a --output ${flags}`)).output.trim();
  const succeeded = await send("--unique u");
  const duplicate = await send("--unique u");
  const cancelled = await send("--delay 1h");
  await start(`cancel ends ${cancelled}`);
  await client.queue("ends").settle({ ack: (await client.queue("ends").receive()).map(({ receipt }) => receipt) });
  expect((await start("jobs ends --state done")).output.replaceAll(/\t20[^\t]+Z/g, "\tTIME").split("\n")).toEqual([
    `${succeeded}\tdone\t1\t-\t-\t-\tsucceeded\tTIME\t-`,
    `${cancelled}\tdone\t0\t-\t-\t-\tcancelled\tTIME\t-`,
    `${duplicate}\tdone\t0\t-\t-\t-\tduplicate\tTIME\t${succeeded}`,
    "",
  ]);
  expect((await start("jobs ends")).output).toBe("");
  const shown = JSON.parse((await start(`job ends ${duplicate} --json`)).output);
  expect(shown).toMatchObject({ outcome: "duplicate", endedAt: expect.any(Number), duplicateOf: succeeded });
  expect(await start(`result ends ${succeeded}`)).toEqual({
    exitCode: 0,
    output: "",
    errors: expect.stringContaining("the job succeeded"),
  });
  expect(await start(`result ends ${cancelled}`)).toMatchObject({ exitCode: 1, errors: expect.stringContaining("was cancelled") });
  expect((await start("describe ends")).output).toEndWith("history-max=10\nsucceeded=1 failed=0\n");
});

test("a job shows its steps and what it waits for, and a signal wakes it with all the digits of its value", async () => {
  await start("create flow");
  const queue = client.queue("flow");
  const ref = await queue.send("order");
  const stop = new AbortController();
  await queue.work(
    async (message) => {
      stop.abort();
      await message.step("charge\tcard", () => ({ id: 7 }));
      await message.waitFor("approval", 86_400_000);
    },
    { signal: stop.signal },
  );
  const withoutTimes = async (line: string) => (await start(line)).output.replaceAll(/20[\d:.T-]+Z/g, "TIME");
  expect(await withoutTimes("jobs flow")).toBe(`${ref}\tdelayed\t0\tTIME\t-\t"order"\t-\t-\t-\twait\tapproval\tTIME\n`);
  const wait = { type: "wait", name: "approval", untilMs: expect.any(Number) };
  expect(JSON.parse((await start(`job flow ${ref} --json`)).output)).toMatchObject({ state: "delayed", snoozed: true, wait });

  const signal = (...words: string[]) => start(`signal flow ${ref}`, { words });
  expect(await signal("approval", "yes")).toMatchObject({ exitCode: 2, errors: expect.stringContaining('VALUE "yes" is not JSON; pass') });
  expect(await signal("")).toMatchObject({ exitCode: 2, errors: expect.stringContaining('NAME "" has 0 characters; pass') });
  expect(await signal("approval", '{\n"by": 1234567890123456789}')).toEqual({ exitCode: 0, output: "", errors: "accepted=true\n" });
  expect(await signal("approval", "false")).toMatchObject({ exitCode: 1, errors: expect.stringContaining('"approval" is too late') });
  await signal("bare");
  await signal("negative", "-1");
  expect(await withoutTimes(`job flow ${ref}`)).toBe(`${ref}\tready\t0\t-\t-\t"order"\n`);
  expect((await withoutTimes(`steps flow ${ref}`)).split("\n")).toEqual([
    'TIME\tstep\tcharge\\tcard\t-\t{"id":7}',
    "TIME\twait\tapproval\tTIME\t-",
    'TIME\tsignal\tapproval\t-\t{"by":1234567890123456789}',
    "TIME\tsignal\tbare\t-\ttrue",
    "TIME\tsignal\tnegative\t-\t-1",
    "",
  ]);
  const [, waited = "", signalled] = (await start(`steps flow ${ref} --json`)).output.split("\n");
  expect(JSON.parse(waited)).toEqual({ type: "wait", name: "approval", ms: 86_400_000, atMs: expect.any(Number) });
  expect(signalled).toContain('"value":{"by":1234567890123456789}');
});

test("exit code 75 snoozes a message with --snooze, and is otherwise a failure", async () => {
  await start("create snoozed --attempts-max 1");
  await start("send snoozed a");
  const script = 'echo $PICO_MESSAGE_ATTEMPT >>"$OUT/snoozes"; [ $(wc -l <"$OUT/snoozes") = 3 ] || exit 75';
  expect(await start("work snoozed --until-empty --snooze 10ms", shell(script))).toMatchObject({ exitCode: 0, errors: "" });
  expect(readFileSync(pathOf("snoozes"), "utf8")).toBe("1\n1\n1\n");
  await start("send snoozed b");
  expect((await start("work snoozed --until-empty", shell("exit 75"))).errors).toContain("failed: exit code 75");
});

test("a schedule sets its unique name, and is listed with its last run", async () => {
  await start("create nightly");
  await start("schedule nightly tick --every 100ms --unique u");
  const [{ ref, receipt, headers } = expect.unreachable()] = await client.queue("nightly").receive({ waitMs: 30_000 });
  expect(headers.map(({ name }) => name)).toContain("pico-unique");
  await client.queue("nightly").settle({ ack: [receipt] });
  expect((await start("schedules nightly")).output).toMatch(new RegExp(`\ttick\tsucceeded\t\\S+Z\t${ref}\n$`));
  await start("unschedule nightly tick");
});

test("a schedule is set, listed, sent and deleted", async () => {
  await start("create timed");
  expect((await start("schedule timed tick hello --every 100ms --key k")).output).toMatch(/^(\S+Z\n){5}$/);
  expect((await start("schedules timed")).output).toMatch(/^tick\tevery 100ms\t\S+Z\thello\n$/);
  expect(await bodiesOf("timed")).toContain("hello");
  expect((await start("schedule timed tick --cron @daily --time-zone Mars")).errors).toContain('unknown time zone "Mars"');
  expect((await start("unschedule timed ..")).errors).toContain("invalid schedule name");
  expect((await start("unschedule timed tick")).errors).toBe("deleted=true\n");
  expect((await start("unschedule timed tick")).errors).toBe("deleted=false\n");
});

test("create --update changes only the settings given", async () => {
  expect((await start("create deployed --update --rate-max 5 --paused")).errors).toBe("created=true\n");
  expect((await start("create deployed --update --rate-max 9")).errors).toBe("created=false\n");
  expect((await start("describe deployed")).output).toContain("rate-max=9 rate-period=1s paused=on");
  expect((await start("set deployed --no-paused --rate-max none")).output).not.toContain("paused");
  expect([(await start("pause deployed")).errors, (await start("resume deployed")).errors]).toEqual(["paused=true\n", "paused=false\n"]);
});

test("work --then empties the queues in order of priority, and names one that is missing", async () => {
  for (const name of ["low", "high"]) await start(`create ${name}`).then(() => start(`send ${name}`, { input: "1\n2\n" }));
  await start("work high --then low --until-empty", shell('echo "$PICO_QUEUE$(cat)" >> "$OUT/priorities"'));
  expect(readFileSync(pathOf("priorities"), "utf8")).toBe("high1\nhigh2\nlow1\nlow2\n");
  expect((await start("work high --then lwo", shell("true"))).errors).toContain('there is no queue "lwo"');
});

test("work --fair lets the queues take turns", async () => {
  for (const name of ["left", "right"]) await start(`create ${name}`).then(() => start(`send ${name}`, { input: "1\n2\n3\n" }));
  const { exitCode } = await start("work left --then right --fair --until-empty", shell('echo "$PICO_QUEUE$(cat)" >> "$OUT/turns"'));
  expect([exitCode, readFileSync(pathOf("turns"), "utf8")]).toEqual([0, "left1\nright1\nleft2\nright2\nleft3\nright3\n"]);
});

test("--priority needs a fair queue and an integer in range, or nothing is stored", async () => {
  await start("create unfair");
  for (const line of ["send unfair one --priority 1", "send unfair --priority -1", "schedule unfair tick --every 1h --priority 1"]) {
    expect(await start(line, { input: "line\n" })).toMatchObject({
      exitCode: 1,
      errors: expect.stringContaining("pico queue set unfair --fair"),
    });
  }
  for (const value of ["101", "-101", "1.5", "high"]) {
    expect((await start(`send unfair one --priority ${value}`)).errors).toContain(
      `--priority "${value}" is not an integer from -100 to 100`,
    );
  }
  expect([(await start("jobs unfair")).output, (await start("schedules unfair")).output]).toEqual(["", ""]);
  expect((await start("send unfair one --priority 0")).exitCode).toBe(0);
  expect((await start("describe unfair")).output).not.toMatch(/out-of-view| fair=/);
});

test("a priority is sent, obeyed and printed, and a job without one is printed as ever", async () => {
  await start("create ranked --fair --finished-jobs /ranked/finished");
  await start("send ranked --priority -5", { input: "low\n" });
  await start("send ranked plain");
  const ref = (await start("send ranked urgent --priority 7 --ref")).output.trim();
  await untilInView(client.queue("ranked"), 3);
  expect((await start("describe ranked")).output).toMatch(/^name=ranked ready=3 .* out-of-view=0\n.* fair=on/);

  const lines = async (line: string) => (await start(line)).output.trimEnd().split("\n");
  const columns = async (line: string, from: number) => (await lines(line)).map((each) => each.split("\t").slice(from).join(" ")).sort();
  const members = async (line: string) => (await lines(`${line} --json`)).map((each) => JSON.parse(each).priority).sort();
  expect(await columns("jobs ranked", 5)).toEqual(["low - - - - - - -5", "plain", "urgent - - - - - - 7"]);
  expect(await columns(`job ranked ${ref}`, 12)).toEqual(["7"]);
  expect(await members("jobs ranked")).toEqual([-5, 7, undefined]);

  await start("work ranked --until-empty", shell('echo "$(cat) $PICO_MESSAGE_PRIORITY" >> "$OUT/ranked"; exit 65'));
  expect(readFileSync(pathOf("ranked"), "utf8")).toBe("urgent 7\nplain 0\nlow -5\n");
  const finished = "jobs ranked --state done --since 1h";
  await eventually(async () => (await lines("dead ranked")).length === 3 && (await lines(finished)).length === 3);
  expect(await columns("dead ranked", 4)).toEqual(["low -5", "plain", "urgent 7"]);
  expect(await columns(finished, 12)).toEqual(["", "-5", "7"]);
  for (const line of ["dead ranked", finished]) expect(await members(line)).toEqual([-5, 7, undefined]);

  await start("schedule ranked tick --every 1h --priority -3");
  expect(JSON.parse((await start("schedules ranked --json")).output).headers).toEqual([{ name: "pico-priority", value: "-3" }]);
});

test("send from stdin fails if the queue has got another source since it started", async () => {
  const queue = client.queue("moved");
  await queue.create();
  const self = new FakeProcess({ input: "late\n", environment: { PICO_ENDPOINT: node.picoUrl } });
  const { read } = self.input;
  self.input.read = async (buffer) => {
    self.input.read = read;
    await queue.delete({ keepSource: true });
    await queue.create({ source: "/moved-again" });
    return read(buffer);
  };

  expect(await runProgram(["queue", "send", "moved"], self)).toBe(1);

  expect(self.errorText).toContain('there is no queue "moved" with the source /moved;');
  expect(self.errorText).toContain("no line is durable");
  expect(await Array.fromAsync(client.stream("/moved").records({ live: "off" }))).toEqual([]);
});

test.each([
  ["set", "set-away"],
  ["create --update", "updated-away"],
])("%s says where the dead letters stay if it changes their stream", async (command, name) => {
  await start(`create ${name}`);
  await start(`send ${name} a`);
  await start(`work ${name} --until-empty`, shell("exit 65"));
  const change = async (stream: string) => (await start(`${command} ${name} --dead-letters ${stream}`)).errors;
  expect(await change(`/${name}/dead`)).not.toContain("stay");
  expect(await change("/elsewhere")).toContain(`stay in /${name}/dead; to redrive or purge them, first run pico queue set ${name}`);
  expect(await change(`/${name}/dead`)).not.toContain("stay");
  expect((await start(`redrive ${name}`)).errors).toBe("redriven=1\n");
});

test("a command gets the reference from the send, also after a redrive from a dead-letter queue", async () => {
  await start("create moved-dead");
  await start("create moved --dead-letters /moved-dead");
  const ref = await client.queue("moved").send("a");
  await start("work moved --until-empty", shell("exit 65"));
  await start("redrive moved");
  await start("work moved --until-empty", shell('printf %s "$PICO_MESSAGE_FIRST_REF" >"$OUT/moved"'));
  expect(readFileSync(pathOf("moved"), "utf8")).toBe(ref);
});

test("job says that a job was lost, and keeps its columns", async () => {
  await start("create trimmed-away");
  const ref = await client.queue("trimmed-away").send("order");
  await fetch(`${node.picoUrl}/trimmed-away`, { method: "POST", headers: { "pico-trim-seq": "1" } });
  const { output, errors } = await start(`job trimmed-away ${ref}`);
  expect([output, errors]).toEqual([`${ref}\tdone\t0\t-\t-\t-\n`, expect.stringContaining("the job was lost")]);
  expect(JSON.parse((await start(`job trimmed-away ${ref} --json`)).output).lost).toBe(true);
});

test("job says that another job has taken a dead job's id", async () => {
  await start("create paid-twice");
  const queue = client.queue("paid-twice");
  const ref = await queue.send("first card", { id: "order" });
  await start("work paid-twice --until-empty", shell("exit 65"));
  await queue.send("second card", { id: "order" });
  expect((await start(`job paid-twice ${ref}`)).errors).toContain("another job has taken this job's id");
  expect(JSON.parse((await start(`job paid-twice ${ref} --json`)).output).isIdTakenOver).toBe(true);
});

test("job and dead name the step that failed", async () => {
  const queue = client.queue("declined");
  await queue.create({ attemptsMax: 1 });
  const ref = await queue.send("order");
  await queue.work((message) => message.step("charge", () => Promise.reject(new Error("no funds"))), { untilEmpty: true, onError() {} });
  expect((await start(`job declined ${ref}`)).errors).toBe('pico: the last error came from the step "charge"\n');
  for (const line of [`job declined ${ref} --json`, "dead declined --json"]) {
    expect(JSON.parse((await start(line)).output).failedStep).toBe("charge");
  }
});

test("job names all open waits, and retry says that they stay open", async () => {
  await start("create raced");
  const queue = client.queue("raced");
  const ref = await queue.send("order");
  const stop = new AbortController();
  await queue.work(
    (message) => {
      stop.abort();
      return Promise.race(["cancel", "approval"].map((name) => message.waitFor(name, 86_400_000)));
    },
    { signal: stop.signal },
  );
  const { output, errors } = await start(`job raced ${ref}`);
  expect(output.split("\t").slice(9, -1)).toEqual(["wait", "approval"]);
  expect(errors).toBe('pico: the job has 2 open waits: wait "cancel", wait "approval"\n');
  expect(JSON.parse((await start(`job raced ${ref} --json`)).output).waits).toMatchObject([{ name: "cancel" }, { name: "approval" }]);
  expect((await start(`retry raced ${ref}`)).errors).toStartWith('retried=true\npico: the job still waits for "cancel", "approval"');
  expect((await start(`retry raced ${ref}`)).errors).toBe("retried=false\n");
});

test("signal refuses a very deep value, and steps prints one that 0.6.0 has stored", async () => {
  const ref = `${refPrefixOf("old")}-0-0-1798680706124`;
  const deep = "[".repeat(100_000) + "]".repeat(100_000);
  expect((await start(`signal old ${ref} a ${deep}`)).errors).toContain("VALUE is nested 100000 levels deep, and the limit is 256");
  const record = `{"type":"signal","name":"a","value":${deep},"atMs":5}`;
  using old = Bun.serve({ hostname: "127.0.0.1", port: 0, fetch: () => new Response(`{"next":1,"more":false,"steps":[${record}]}`) });
  const command = `steps old ${ref} --endpoint ${old.url.origin}`;
  expect((await start(command)).output).toBe(`1970-01-01T00:00:00.005Z\tsignal\ta\t-\t${deep}\n`);
  expect((await start(`${command} --json`)).output).toBe(`${record}\n`);
});

test("a last line without a line break is the result, even if a process in the background keeps stdout open", async () => {
  await start("create unterminated");
  const ref = (await start("send unterminated a --output")).output.trim();
  await start("work unterminated --until-empty", shell('sleep 60 & echo $! > "$OUT/background"; printf "half\\ndone"'));
  process.kill(Number(readFileSync(pathOf("background"), "utf8")));
  expect((await start(`result unterminated ${ref}`)).output).toBe('"done"\n');
});

test.each([
  [{}, 'group "audit", which is behind; let it catch up, or run pico group delete'],
  [{ name: null, idleMs: 7_201_000 }, "a group, which has made no progress for 2h;"],
  [
    { kind: "subscription", root: "/app" },
    'subscription "audit" under /app, which is behind; let it catch up, or run pico subscription delete',
  ],
  [{ unreachable: true }, 'group "audit", which cannot be asked how far it has read; start its node'],
])("describe explains a slowest reader with %j", async (fields, note) => {
  await start("create unread");
  const slowestReader = { kind: "group", name: "audit", stream: "/unread", messages: 3, bytes: 2048, idleMs: 0, ...fields };
  const description = await (await fetch(`${node.picoUrl}/_sys/queues/unread`)).json();
  await using server = Bun.serve({ hostname: "127.0.0.1", port: 0, fetch: () => Response.json({ ...description, slowestReader }) });
  const { errors } = await start(`describe unread --endpoint ${server.url.origin}`);
  expect(errors).toContain(`/unread keeps 3 finished messages (2.0 KiB) for ${note}`);
});

test("purge names a group that has not read a job that has just finished", async () => {
  await start("create behind");
  await start("send behind a");
  for (const [group, position] of Object.entries({ audit: 0, current: 1 })) {
    const body = JSON.stringify({ offsets: { "/behind": { position } } });
    const response = await fetch(`${node.picoUrl}/_groups/${group}/offsets`, { method: "PUT", body });
    expect(response.ok).toBe(true);
  }
  await start("work behind --until-empty", shell("true"));
  expect((await start("purge behind --dead")).errors).toBe("purged=0\n");
  expect((await start("purge behind")).errors).toMatch(/^purged=0\n.*stay until group "audit" has read them\n$/);
});
