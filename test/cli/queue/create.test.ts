/** The defaults of `pico queue create`, and names that a stream and a queue cannot share. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { runProgram } from "../../../src/cli/program.ts";
import { useSharedNode } from "../../client/queue/typed/shared-node.ts";
import { FakeProcess } from "../fake-process.ts";

setDefaultTimeout(120_000);

const { url } = useSharedNode();

async function pico(line: string) {
  const self = new FakeProcess({ environment: { PICO_ENDPOINT: url() } });
  const exitCode = await runProgram(line.split(" "), self);
  return { exitCode, output: self.outputText, errors: self.errorText };
}

test.each([
  ["plain", true],
  ["hiding --hide-errors", true],
  ["showing --no-hide-errors", false],
])("pico queue create %s sets hideErrors to %p", async (words, hideErrors) => {
  expect(await pico(`queue create ${words}`)).toMatchObject({ exitCode: 0 });
  expect(JSON.parse((await pico(`queue describe ${words.split(" ")[0]} --json`)).output)).toMatchObject({ hideErrors });
});

test("a queue needs --source to run the records of the stream of its name", async () => {
  await fetch(`${url()}/events`, { method: "PUT", body: "old" });
  expect(await pico("queue create events")).toMatchObject({ exitCode: 1, errors: expect.stringContaining("--source") });
  expect(await pico("queue create events --source /events")).toMatchObject({ exitCode: 0 });
});

test.each(["", " --update", " --partitions 4"])("pico create%s refuses the stream that a queue has created", async (flags) => {
  await pico("queue create orders");
  expect(await pico(`create /orders${flags}`)).toMatchObject({ exitCode: 1, errors: expect.stringContaining('jobs of queue "orders"') });
});
