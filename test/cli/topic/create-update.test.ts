import { expect, setDefaultTimeout, test } from "bun:test";
import { useFileCommands } from "../file-commands.ts";

setDefaultTimeout(120_000);
const { client, pico, succeed } = useFileCommands();

test.each([
  ["/topic", "--partitions 2"],
  ["/stream", "--ttl 1h"],
])("a create of %s fails once an operator has set a retention, and succeeds with --update", async (name, flags) => {
  expect((await succeed(`create ${name} ${flags} --update`)).errors).toBe("created=true\n");
  await succeed(`topic set ${name} --retention 1d --retention-bytes 1GiB --content-type application/json`);
  expect(await pico(`create ${name} ${flags}`)).toMatchObject({
    exitCode: 1,
    errors: expect.stringContaining("; add --update, to change"),
  });

  expect((await succeed(`create ${name} ${flags} --update --retention-bytes none --files jsonl`)).errors).toBe("created=false\n");
  expect(await client().topic(name).settings()).toMatchObject({ retentionMs: 86_400_000, retentionBytes: null, files: "jsonl" });
});

test("--update changes the format of files, but a table counts as Parquet files", async () => {
  const filesAfter = async (flags: string) => {
    await succeed(`create /files --content-type application/json --update ${flags}`);
    return (await client().topic("/files").settings()).files;
  };
  expect(await filesAfter("--files jsonl")).toBe("jsonl");
  expect(await filesAfter("--files iceberg")).toBe("iceberg");
  expect(await filesAfter("--files parquet")).toBe("iceberg");
  expect(await filesAfter("--files parquet --retention 1d")).toBe("iceberg");
  expect(await filesAfter("--files parquet --columns total:long")).toBe("iceberg");
  expect(await filesAfter("--retention 2d")).toBe("iceberg");
});

test("describe names each queue that trims the stream, until a retention stops it", async () => {
  await succeed("queue create charge --source /payments");
  await succeed("queue create watch --source /payments");
  await succeed("queue create archive --source /payments --trim on");
  expect((await succeed("topic describe /payments")).output).toEndWith("\ntrimmed-by-queue=archive\ntrimmed-by-queue=charge\n");
  await succeed("topic set /payments --retention 7d");
  expect(JSON.parse((await succeed("topic describe /payments --json")).output).trimmedBy).toEqual(["archive"]);
});
