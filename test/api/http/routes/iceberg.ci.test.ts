/** The catalog and the commands for tables, on a real node that requires tokens. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { join } from "node:path";
import { runProgram } from "../../../../src/cli/program.ts";
import { PicoClient } from "../../../../src/client/index.ts";
import { formatToken, generateToken } from "../../../../src/domain/auth/token-format.ts";
import { systemRandom } from "../../../../src/lib/random.ts";
import { FakeProcess } from "../../../cli/fake-process.ts";
import { type ServingNode, serveNode } from "../../../support/command.ts";
import { makeTemporaryFolder, type TemporaryFolder } from "../../../support/temporary-folder.ts";

setDefaultTimeout(120_000);
const ROOT_TOKEN = formatToken(generateToken("root", systemRandom));

let folder: TemporaryFolder;
let node: ServingNode;
beforeAll(async () => {
  folder = await makeTemporaryFolder();
  node = await serveNode(join(folder.path, "data"), ["--auth", "required", "--auth-bootstrap-token", ROOT_TOKEN]);
  for (const name of ["/clicks", "/shop/orders", "/shop/eu/A+b"]) expect((await pico(`create ${name} --files iceberg`)).exitCode).toBe(0);
  await pico("create /plain/files --files parquet");
});
afterAll(async () => {
  await node.stop();
  await folder[Symbol.asyncDispose]();
});

async function pico(line: string, input = "") {
  const environment = { PICO_ENDPOINT: node.picoUrl, PICO_TOKEN: ROOT_TOKEN };
  const self = new FakeProcess({ environment, input });
  return { exitCode: await runProgram(line.split(" "), self), output: self.outputText, errors: self.errorText };
}

async function request(path: string, token: string | null = ROOT_TOKEN, method = "GET") {
  const headers = token === null ? {} : { authorization: `Bearer ${token}` };
  const response = await fetch(`${node.picoUrl}/_sys/iceberg/v1/${path}`, { method, headers });
  return { status: response.status, ...JSON.parse((await response.text()) || "{}") };
}

test("namespaces and tables are listed one level at a time", async () => {
  expect((await request("namespaces")).namespaces).toEqual([["default"], ["shop"]]);
  expect((await request("namespaces?parent=shop")).namespaces).toEqual([["shop", "eu"]]);
  expect((await request("namespaces/shop/tables")).identifiers).toEqual([{ namespace: ["shop"], name: "orders" }]);
  expect((await request("namespaces/default/tables")).identifiers).toEqual([{ namespace: ["default"], name: "clicks" }]);
  expect((await request("namespaces/plain")).error).toMatchObject({ code: 404, type: "NoSuchNamespaceException" });
  expect((await request("namespaces/shop%1Feu", ROOT_TOKEN, "HEAD")).status).toBe(204);
});

test("a new table can be loaded, and a stream with plain files cannot", async () => {
  const loaded = await request("namespaces/shop%1Feu/tables/A%2Bb");
  expect(await Bun.file(loaded["metadata-location"].slice("file://".length)).json()).toEqual(loaded.metadata);
  expect((await request("namespaces/default/tables/clicks", ROOT_TOKEN, "HEAD")).status).toBe(204);
  expect((await request("namespaces/plain/tables/files")).error).toMatchObject({ code: 404, type: "NoSuchTableException" });
});

test.each([
  ["POST", "namespaces", 405],
  ["POST", "namespaces/shop/tables/orders", 405],
  ["DELETE", "namespaces/shop/tables/orders", 405],
  ["POST", "tables/rename", 404],
])("%s %s is rejected as a write", async (method, path, code) => {
  expect((await request(path, ROOT_TOKEN, method)).error).toMatchObject({ code, message: expect.stringContaining("read-only") });
});

test("a token sees only the tables that it covers", async () => {
  const token = (await pico("auth sign --prefix /shop/eu/ --ops read,list")).output.trim();
  expect((await request("config", null)).error).toMatchObject({ code: 401, type: "NotAuthorizedException" });
  expect((await request("config", token)).status).toBe(200);
  expect((await request("namespaces/shop/tables", token)).identifiers).toEqual([]);
  expect((await request("namespaces/shop%1Feu/tables/A%2Bb", token)).status).toBe(200);
  for (const name of ["orders", "absent"]) expect((await request(`namespaces/shop/tables/${name}`, token)).status).toBe(403);
});

test("the command line proposes, adds and drops columns, and the catalog has them after a flush", async () => {
  await pico("create /events --partitions 2");
  expect((await pico("topic set /events --columns auto")).errors).toContain("found no JSON object among the latest records of /events");
  await pico("append /events --key k", '{"page":"/","user":{"id":1}}\nplain text\n');
  expect(await pico("topic set /events --files iceberg --columns auto")).toMatchObject({
    errors: "pico: from the latest JSON object, chose page:string,user.id:long\npico: query the field user.id as user_id\n",
    output: expect.stringContaining("\nfiles-table=default.events\n"),
  });
  await pico("topic flush /events");
  const { output } = await pico("topic set /events --columns when=at:timestamp --drop-columns page");
  expect(output).toContain("\ncolumns=user.id:long,when=at:timestamp\n");
  expect((await pico("topic set /events --columns user.id:string")).errors).toContain("has the type long, which cannot change");
  expect((await pico("topic set /events --drop-columns page")).errors).toContain("the typed columns are: user_id, when");
  await pico("topic flush /events");
  expect((await pico("topic describe /events")).output).toContain("\nfiles-misfits=user_id:1,when:1\n");
  const { metadata } = await request("namespaces/default/tables/events");
  expect(metadata.schemas.at(-1).fields.slice(-2)).toMatchObject([{ name: "user_id" }, { name: "when", type: "timestamptz" }]);
  expect(metadata.snapshots.at(-1).summary["total-records"]).toBe("2");
});

test("a table is reported as iceberg, and stays on if its settings are sent back", async () => {
  const stream = new PicoClient({ url: node.picoUrl, token: ROOT_TOKEN }).stream("/reported");
  await stream.create({ files: "iceberg" });
  const patch = async (body: object) => {
    const init = { method: "PATCH", headers: { authorization: `Bearer ${ROOT_TOKEN}` }, body: JSON.stringify(body) };
    return (await fetch(`${node.picoUrl}/_streams/reported`, init)).json();
  };
  expect(await patch(await patch({}))).toMatchObject({ files: "iceberg", filesStatus: { table: ["default", "reported"] } });
  await expect(stream.create({ files: "jsonl" })).rejects.toMatchObject({ code: "conflict" });
  const settings = await stream.updateSettings(await stream.settings());
  expect(settings.files).toBe("iceberg");
  expect(await stream.updateSettings({ ...settings, files: "parquet" })).toMatchObject({ files: "parquet" });
  await expect(stream.create({ files: "iceberg" })).rejects.toMatchObject({ code: "conflict" });
});

test("plain Parquet files get typed columns too, and an import gives their records back", async () => {
  await pico("create /typed --content-type application/json --files parquet --columns n:long,all=n:json");
  await pico("append /typed", '{"n":1}\n{"n":"x"}\n');
  const { location, misfits } = JSON.parse((await pico("topic flush /typed --json")).output);
  expect(misfits).toEqual({ n: 1, all: 0 });
  await pico("create /copy --content-type application/json");
  expect(await pico(`import /copy ${location.slice("file://".length)}`)).toMatchObject({ exitCode: 0 });
  expect((await pico("read /copy")).output).toMatch(/\{"n":1\}\n.*\{"n":"x"\}\n$/);
});
