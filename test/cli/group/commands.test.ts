/** `pico read --group` and the group and subscription commands, against a real node. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { join } from "node:path";
import { OutputClosed } from "../../../src/cli/framework/program-process.ts";
import { runProgram } from "../../../src/cli/program.ts";
import { type ServingNode, serveNode } from "../../support/command.ts";
import { makeTemporaryFolder, type TemporaryFolder } from "../../support/temporary-folder.ts";
import { FakeProcess } from "../fake-process.ts";

const TEST_MS_MAX = 60_000;

let folder: TemporaryFolder;
let node: ServingNode;

beforeAll(async () => {
  folder = await makeTemporaryFolder();
  node = await serveNode(join(folder.path, "data"));
}, TEST_MS_MAX);

afterAll(async () => {
  await node.stop();
  await folder[Symbol.asyncDispose]();
}, TEST_MS_MAX);

/** Runs a command in this process. `beforeOutput` is called before each write to stdout, with a function that sends Ctrl-C. */
async function pico(line: string, input = "", beforeOutput = async (_interrupt: () => void) => {}) {
  const self = new FakeProcess({ input, environment: { PICO_ENDPOINT: node.picoUrl } });
  let interrupt = () => {};
  const onStopSignal = (listener: (signal: string) => void) => {
    interrupt = () => listener("SIGINT");
  };
  const { write } = self.output;
  self.output.write = (bytes) => beforeOutput(interrupt).then(() => write(bytes));
  const exitCode = await runProgram(line.split(" "), Object.assign(self, { onStopSignal }));
  return { exitCode, output: self.outputText, errors: self.errorText };
}

async function succeed(line: string, input = ""): Promise<string> {
  const result = await pico(line, input);
  expect(result).toMatchObject({ exitCode: 0 });
  return result.output;
}

test(
  "a read continues where the group stopped, through a split, and reset moves it",
  async () => {
    await succeed("create /orders --segments 1..4");
    await succeed("append /orders --key order-1", "placed\n");
    expect(await succeed("read /orders --group billing")).toBe("0:0\tplaced\n");
    await succeed("append /orders --key order-1", "paid\n");
    await succeed("topic split /orders 0");
    await succeed("append /orders --key order-1", "shipped\n");
    expect((await succeed("group describe billing")).split("\n")).toEqual([
      "name=billing state=Empty members=0 lag=2",
      "",
      "UNIT               POSITION  NEXT  LAG  MEMBER",
      "/orders?segment=0  1         2     1    -",
      "/orders?segment=1  -         1     1    waits for /orders?segment=0",
      "/orders?segment=2  -         0     0    waits for /orders?segment=0",
      "",
    ]);
    expect(await succeed("read orders --group billing")).toBe("0:1\tpaid\n1:0\tshipped\n");
    expect(await pico("read /orders --group billing")).toEqual({ exitCode: 0, output: "", errors: "" });
    for (const target of ["start", "1h"]) {
      await succeed(`group reset billing --to ${target}`);
      expect(await succeed("read /orders --group billing --raw")).toBe("placed\npaid\nshipped\n");
    }
    expect(await succeed("group reset billing-2 orders --to end")).toBe(
      "/orders?segment=0 position=2\n/orders?segment=1 position=1\n/orders?segment=2 position=0\n",
    );
    expect(await succeed("read /orders --group billing-2")).toBe("");
    expect(await succeed("group ls bill*")).toBe("billing\nbilling-2\n");
    expect((await pico("group delete billing")).errors).toBe("deleted=true\n");
    expect((await pico("group delete billing")).errors).toBe("deleted=false\n");
    expect(await succeed("group ls bill* --json")).toBe('{"name":"billing-2"}\n');
  },
  TEST_MS_MAX,
);

test(
  "records that could not be written are not committed, and trimmed ones are reported",
  async () => {
    await succeed("create /jobs");
    await succeed("append /jobs", "a\nb\nc\n");
    await succeed("group reset workers /jobs --to start");
    const closed = await pico("read /jobs --group workers", "", () => Promise.reject(new OutputClosed()));
    expect(closed).toEqual({ exitCode: 0, output: "", errors: "" });
    await succeed("trim /jobs --seq 2");
    const errors = "pico: skipped 2 trimmed records of /jobs\n";
    expect(await pico("read /jobs --group workers")).toEqual({ exitCode: 0, output: "2\tc\n", errors });
  },
  TEST_MS_MAX,
);

test(
  "records that were trimmed from a sealed segment are reported for the topic, and not for another segment",
  async () => {
    await succeed("create /clicks --segments 1..4");
    await succeed("append /clicks --key ada", "a\n");
    await succeed("read /clicks --group counters");
    await succeed("append /clicks --key ada", "b\nc\n");
    await succeed("topic split /clicks 0");
    await succeed("trim /clicks --segment 0 --seq 3");
    const errors = "pico: skipped 2 trimmed records of /clicks\n";
    expect(await pico("read /clicks --group counters")).toEqual({ exitCode: 0, output: "", errors });
  },
  TEST_MS_MAX,
);

test(
  "a follower is a member until Ctrl-C, and then commits what it has written",
  async () => {
    await succeed("create /mail");
    await succeed("append /mail", "a\n");
    const follower = await pico("read /mail --group mailers -f", "", async (interrupt) => {
      const { members, ...group } = JSON.parse(await succeed("group describe mailers --json"));
      const { memberId } = members[0];
      expect(group).toMatchObject({ name: "mailers", lag: 1, units: [{ unit: "/mail", memberId, position: null, next: 1, lag: 1 }] });
      expect(await succeed("group describe mailers")).toContain(`\n${memberId}  1      /mail\n`);
      for (const line of ["group reset mailers /mail --to end", "group delete mailers"]) {
        const errors = expect.stringContaining('group "mailers" still has members (1); stop them first');
        expect(await pico(line)).toMatchObject({ exitCode: 1, errors });
      }
      const errors = "pico: other members have 1 record left to read; see pico group describe mailers\n";
      expect(await pico("read /mail --group mailers")).toEqual({ exitCode: 0, output: "", errors });
      interrupt();
    });
    expect(follower).toEqual({ exitCode: 130, output: "0\ta\n", errors: "" });
    expect(await succeed("group describe mailers")).toStartWith("name=mailers state=Empty members=0 lag=0\n");
  },
  TEST_MS_MAX,
);

test(
  "reset moves one unit to an offset or an end, and leaves the others",
  async () => {
    await succeed("create /parts --partitions 2");
    await succeed("append /parts --key a", "bad\ngood\n");
    const [partition] = await succeed("read /parts");
    await succeed("group reset skipper /parts --to start");
    const unit = `/parts?partition=${partition}`;
    const described = await (await fetch(`${node.picoUrl}/_groups/skipper?times=true&stream=/parts`)).json();
    expect(described.units.map(({ lagMs }: { lagMs: unknown }) => typeof lagMs)).toEqual(["number", "number"]);
    expect((await (await fetch(`${node.picoUrl}/_groups/skipper?stream=/other`)).json()).units).toEqual([]);

    expect(await succeed(`group reset skipper /parts --partition ${partition} --offset 1`)).toBe(`${unit} position=1\n`);
    expect(await succeed("read /parts --group skipper --raw")).toBe("good\n");
    expect(await succeed(`group reset skipper ${unit} --to start`)).toBe(`${unit} position=0\n`);
    expect((await pico(`group reset skipper ${unit} --offset 3`)).errors).toContain(`offset 3 is outside ${unit}; use one from 0 to 2`);
    expect((await pico("group reset skipper /parts --offset 1")).errors).toContain("name one, such as /parts?partition=0");
    expect((await pico("group reset skipper /parts --partition 7 --to end")).errors).toContain("/parts has no partition or segment 7");
    expect(await succeed("read /parts --group skipper --raw")).toBe("bad\ngood\n");

    await succeed("create /plain");
    await succeed("append /plain", "a\n");
    expect(await succeed("group reset skipper /plain --offset 1")).toBe("/plain position=1\n");
    expect((await pico("group reset skipper --offset 1")).errors).toContain("an offset belongs to one unit; name one of");
  },
  TEST_MS_MAX,
);

test(
  "subscriptions of any root are created, listed, described and deleted",
  async () => {
    await succeed("create /v1/50%");
    const create = "subscription create a/b --root v1/ --stream 50% --pattern /events/* --wake-stream wakes --lease 1m";
    await succeed("create /v1/wakes --content-type application/json");
    expect((await pico(create)).errors).toBe("created=true\n");
    expect((await pico(create)).errors).toBe("created=false\n");
    expect((await pico(`${create} --description other`)).errors).toContain("exists with a different configuration");
    await succeed("subscription create top --pattern /nothing/* --wake-stream /v1/wakes");
    expect(await succeed("subscription ls")).toBe("top\na/b\t/v1\n");
    const first = await (await fetch(`${node.picoUrl}/_sys/subscriptions?limit=1`)).json();
    const second = await fetch(`${node.picoUrl}/_sys/subscriptions?limit=1&cursor=${first.next}`);
    expect(await second.json()).toEqual({ items: [{ root: "/v1", id: "a/b" }] });
    expect((await fetch(`${node.durableStreamsUrl}/v1/__ds/subscriptions/a%2Fb`)).status).toBe(200);
    expect((await succeed("subscription describe a/b --root /v1")).split("\n")).toEqual([
      "id=a/b type=pull-wake status=active lag=0",
      "pattern=events/*",
      "wakeStream=wakes",
      "lease=1m",
      "",
      "STREAM  POSITION  NEXT  LAG",
      "50%25   0         0     0",
      "",
    ]);
    expect((await pico("subscription delete a/b")).errors).toBe("deleted=false\n");
    expect((await pico("subscription delete a/b --root /v1")).errors).toBe("deleted=true\n");
    expect(await succeed("subscription ls --json")).toBe('{"id":"top","root":""}\n');
  },
  TEST_MS_MAX,
);

test(
  "a subscription with more links than one page is described whole, and its webhook is changed",
  async () => {
    const streams = Array.from({ length: 10_000 }, (_, index) => `named/${index}`);
    await succeed("create /paged/chat/1");
    const config = { type: "webhook", webhook: { url: "http://127.0.0.1:1/old" }, pattern: "chat/*", streams };
    const url = `${node.picoUrl}/_sys/subscriptions/paged?root=/paged`;
    expect((await fetch(url, { method: "PUT", body: JSON.stringify(config) })).status).toBe(201);
    await succeed("subscription set paged --root /paged --webhook http://127.0.0.1:1/new");
    const whole = await (await fetch(url)).json();
    expect([whole.webhook.url, whole.streams.length]).toEqual(["http://127.0.0.1:1/new", 10_001]);
    expect(JSON.parse(await succeed("subscription describe paged --root /paged --json"))).toEqual(whole);
    await succeed("subscription delete paged --root /paged");
  },
  TEST_MS_MAX,
);

test.each([
  ["group reset g --to end --offset 1", 2, "--to cannot be combined with --offset"],
  ["group reset g --partition 1 --offset 1", 2, "--partition and --segment need a STREAM"],
  ["subscription describe s", 1, 'there is no subscription "s"; pico subscription ls'],
  ["subscription set s --webhook http://127.0.0.1:1", 1, 'there is no subscription "s"; pico subscription ls'],
  ["subscription set s", 2, "there is nothing to change; add --webhook URL"],
  ["subscription create s --wake-stream w", 2, "there is nothing to follow; add --pattern"],
  ["subscription create s --pattern *", 2, "add --webhook URL or --wake-stream STREAM"],
  ["read /missing --group g", 1, "there is no stream /missing; create it with pico create"],
  ["read /s --group g --since 5m", 2, "move them with pico group reset g /s --to start|end|TIME"],
  ["read /s --group g --partition 1", 2, "--partition cannot be combined with --group"],
  ["read /s --group ..", 2, 'invalid group name "..": expected 1 to 255 bytes'],
  ["read /s --group g --protocol ds", 1, "Durable Streams has no consumer groups; use --protocol pico"],
  ["group describe g", 1, 'there is no group "g"; pico group ls lists the groups'],
  ["group reset g", 2, "--to is required; use start, end"],
  ["group reset g --to latest", 2, '--to "latest" is not valid; use start, end'],
  ["group reset g --to 100", 2, "if it is a duration, add a unit"],
  ["group reset g --to end", 1, 'group "g" has no offsets; name the streams or topics to reset'],
  ["group reset g /missing --to end", 1, "there is no stream /missing; create it with pico create"],
  ["group list", 2, "use pico group ls"],
])("pico %s exits with %d and gives a remedy", async (line, exitCode, message) => {
  expect(await pico(line)).toEqual({ exitCode, output: "", errors: expect.stringContaining(message) });
});
