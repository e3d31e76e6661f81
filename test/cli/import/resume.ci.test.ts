/** An import that stops at any point appends exactly the missing records when it is run again. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { hashKey, partitionOf } from "../../../src/domain/key-hash.ts";
import type { NewRecord } from "../../../src/engine/records/record.ts";
import { encodePicoBinaryAppend } from "../../../src/wire/pico-binary-batch.ts";
import { decodePicoBinaryBatch } from "../../support/pico-batches.ts";
import { CURRENT_PROGRAM } from "../../support/pico-program.ts";
import { bodiesByKey, textOf, useFileCommands } from "../file-commands.ts";

setDefaultTimeout(120_000);
const { client, pathOf, pico, recordsOf, succeed, url, write } = useFileCommands();

/** Four batches of 100 records. */
const LINES = Array.from({ length: 400 }, (_, n) => `${`{"id":"k${n % 23}","n":${n},"padding":"`.padEnd(10_280)}"}`);
const EXPECTED = bodiesByKey(LINES.map((line) => ({ key: Buffer.from(JSON.parse(line).id), headers: [], body: Buffer.from(line) })));

/** Forwards requests to the node. `intercept` gets each batch's sequence and a function that forwards it, or a part of it. */
function proxy(intercept: (seq: number, forward: (keep?: (record: NewRecord) => boolean) => Promise<Response>) => Promise<Response>) {
  const server = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    async fetch(request) {
      const { pathname, search } = new URL(request.url);
      const { method, headers } = request;
      const body = method === "POST" ? await request.bytes() : null;
      headers.delete("content-length");
      const forward = (keep = (_: NewRecord) => true) =>
        fetch(`${url()}${pathname}${search}`, {
          method,
          headers,
          body: body && encodePicoBinaryAppend(decodePicoBinaryBatch(body).filter(keep)),
        });
      return method === "POST" ? intercept(Number(headers.get("pico-producer-seq")), forward) : forward();
    },
  });
  return { url: `http://127.0.0.1:${server.port}`, [Symbol.asyncDispose]: () => server.stop(true) };
}

/** Runs the import as a process, and kills it when the third batch is stored but not acknowledged. */
async function killDuringImport(name: string): Promise<void> {
  write("rows.jsonl", LINES.join("\n"));
  await using gateway = proxy(async (seq, forward) => {
    const response = await forward();
    if (seq === 2) {
      child.kill("SIGKILL");
      await child.exited;
    }
    return response;
  });
  const words = ["import", name, pathOf("rows.jsonl"), "-k", "id", "--endpoint", gateway.url];
  const child: Bun.Subprocess = Bun.spawn([...CURRENT_PROGRAM, ...words], { env: {} });
  await child.exited;
  expect(child.signalCode).toBe("SIGKILL");
  expect(await recordsOf(name)).toHaveLength(300);
}

test.each<[string, string, (name: string) => Promise<unknown>]>([
  ["a stream", "--partitions 1", async () => {}],
  ["a stream that has become a topic", "--partitions 1", (name) => client().topic(name).updateSettings({ partitions: 4 })],
  ["a topic that has grown", "--partitions 3", (name) => client().topic(name).updateSettings({ partitions: 8 })],
  [
    "a topic that has split and merged",
    "--segments 1..8",
    async (name) => {
      const topic = client().topic(name);
      await topic.split(0);
      await topic.split(1);
      await topic.merge(4, 2);
    },
  ],
])("after kill -9, an import into %s resumes without duplicates", async (title, shape, reshape) => {
  const name = `/${title.replaceAll(" ", "-")}`;
  await succeed(`create ${name} ${shape}`);
  await killDuringImport(name);
  await reshape(name);
  expect((await succeed(`import ${name} rows.jsonl -k id`)).errors).toBe("records=400 appended=100\n");
  expect((await succeed(`import ${name} rows.jsonl -k id`)).errors).toMatch(/already imported.*\nrecords=400 appended=0\n$/);
  expect(bodiesByKey(await recordsOf(name))).toEqual(EXPECTED);
});

test("an interrupted import of a file that has grown since is finished first", async () => {
  await succeed("create /grown --partitions 3");
  await killDuringImport("/grown");
  const added = '{"id":"k0"}';
  write("rows.jsonl", [...LINES, added].join("\n"));
  expect((await succeed("import /grown rows.jsonl -k id")).errors).toEndWith("records=401 appended=101\n");
  expect(bodiesByKey(await recordsOf("/grown"))).toEqual({ ...EXPECTED, k0: [...(EXPECTED.k0 ?? []), added] });
});

test("a batch that only one partition stored is completed", async () => {
  write("rows.jsonl", LINES.join("\n"));
  await succeed("create /partial --partitions 3");
  await using gateway = proxy(async (seq, forward) => {
    if (seq !== 2) return forward();
    await forward(({ key }) => key !== null && partitionOf(hashKey(key), 3) === 0);
    return new Response(null, { status: 400 });
  });
  expect(await pico(`import /partial rows.jsonl -k id --endpoint ${gateway.url}`)).toMatchObject({ exitCode: 1 });
  const storedCount = (await recordsOf("/partial")).length;
  expect(storedCount).toBeWithin(201, 300);
  expect((await succeed("import /partial rows.jsonl -k id")).errors).toBe(`records=400 appended=${400 - storedCount}\n`);
  expect(bodiesByKey(await recordsOf("/partial"))).toEqual(EXPECTED);
});

test("a lost response is retried, and a failure says how to resume", async () => {
  write("rows.jsonl", LINES.join("\n"));
  await succeed("create /flaky --partitions 2");
  const lost = new Set([1]);
  await using gateway = proxy(async (seq, forward) => {
    if (seq === 3) return new Response(null, { status: 413 });
    const response = await forward();
    return lost.delete(seq) ? new Response(null, { status: 502 }) : response;
  });
  const { exitCode, errors } = await pico(`import /flaky rows.jsonl -k id --endpoint ${gateway.url}`);
  expect([exitCode, errors]).toEqual([1, expect.stringMatching(/at least 300 of 400 records are durable; to resume, raise .* again\n$/)]);
  await succeed("import /flaky rows.jsonl -k id");
  expect(bodiesByKey(await recordsOf("/flaky"))).toEqual(EXPECTED);
});

/** Runs the import as a process, and changes the file's last record when the first batch arrives. */
async function changeDuringImport(name: string, env: Record<string, string>): Promise<[exitCode: number, errors: string]> {
  write("changing.jsonl", LINES.join("\n"));
  await succeed(`create ${name}`);
  await using gateway = proxy((seq, forward) => {
    if (seq === 0) write("changing.jsonl", LINES.join("\n").replace('"n":399', '"n":999'));
    return forward();
  });
  const words = ["import", name, pathOf("changing.jsonl"), "--endpoint", gateway.url];
  const child = Bun.spawn([...CURRENT_PROGRAM, ...words], { env, stderr: "pipe" });
  return await Promise.all([child.exited, child.stderr.text()]);
}

test("a file that changes after its check is imported whole, as it was checked", async () => {
  expect(await changeDuringImport("/changed", {})).toEqual([0, "records=400 appended=400\n"]);
  expect((await recordsOf("/changed")).map(({ body }) => textOf(body))).toEqual(LINES);
});

test("without a temporary directory, a file that changes stops the import before a changed record is sent", async () => {
  const result = await changeDuringImport("/changing", { TMPDIR: pathOf("missing") });
  expect(result).toEqual([1, expect.stringContaining("a file changed during the import; at least 300 of 400")]);
  expect(await recordsOf("/changing")).toHaveLength(300);
  write("changing.jsonl", LINES.join("\n"));
  expect((await succeed("import /changing changing.jsonl")).errors).toBe("records=400 appended=100\n");
});

test("different records, or a label, are never taken for an earlier import", async () => {
  await succeed("create /again");
  for (const [content, flags] of [
    ["1\n2\n", ""],
    ["1\n3\n", ""],
    ["1\n3\n", " --label second"],
  ] as const) {
    write("again.jsonl", content);
    expect((await succeed(`import /again again.jsonl${flags}`)).errors).toEndWith("records=2 appended=2\n");
  }
});

test("a terminal shows a progress bar, and Ctrl-C stops the import", async () => {
  write("rows.jsonl", LINES.join("\n"));
  await succeed("create /bar");
  const stopped = await pico("import /bar rows.jsonl", { onStarted: (interrupt) => interrupt() });
  expect(stopped).toMatchObject({ exitCode: 130, errors: "pico: interrupted; nothing was appended\n" });
  const { errors } = await succeed("import /bar rows.jsonl", { isErrorsTerminal: true });
  expect(errors).toMatch(/checking {2}\[#+-+\] +2\d % 100 records/);
  expect(errors).toEndWith("\r\u001b[Krecords=400 appended=400\n");
});
