/** A prefix covers whole segments in every list, of the command line and of the client. Only the protocol's own is plain text. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { runProgram } from "../../src/cli/program.ts";
import { isListed } from "../../src/client/core/arguments/list-prefix.ts";
import { PicoClient } from "../../src/client/index.ts";
import { AUTH, ROOT } from "../services/auth/secure-cluster.ts";
import { MemoryNode } from "../support/memory-node.ts";
import { FakeProcess } from "./fake-process.ts";

/** In byte order, `/acme-old` lies between `/acme` and the names below it. */
const NAMES = ["/acme", "/acme-old", "/acme/a", "/acme/a/b", "/acme/a2", "/acme2"];
const UNDER_ACME = ["/acme", "/acme/a", "/acme/a/b", "/acme/a2"];

let node: MemoryNode;
let client: PicoClient;

beforeAll(async () => {
  node = await MemoryNode.start({ auth: AUTH });
  client = new PicoClient({ url: node.pico, token: ROOT });
  for (const name of NAMES) {
    await pico(`create ${name}${name === "/acme2" ? " --partitions 2" : ""}`);
    await pico(`queue create ${name} --source ${name}`);
    await pico(`group reset ${name} ${name} --to end`);
  }
});
afterAll(() => node[Symbol.asyncDispose]());

/** Returns the lines of the output. */
async function pico(line: string, token = ROOT): Promise<string[]> {
  const self = new FakeProcess({ environment: { PICO_ENDPOINT: node.pico, PICO_ADMIN_ENDPOINT: node.admin, PICO_TOKEN: token } });
  expect(await runProgram(line.split(" "), self), self.errorText).toBe(0);
  return self.outputText.split("\n").filter(Boolean);
}

async function namesOf(line: string, token = ROOT): Promise<string[]> {
  return (await pico(line, token)).map((text) => text.split(" ")[0] ?? "").filter((name) => !name.endsWith("/dead"));
}

test.each(["ls", "ls --prefix", "queue ls", "group ls"])(
  "pico %s covers whole segments, unless the prefix ends with *",
  async (command) => {
    expect(await namesOf(`${command} /acme`)).toEqual(UNDER_ACME);
    expect(await namesOf(`${command} /acme/`)).toEqual(UNDER_ACME.slice(1));
    expect(await namesOf(`${command} /ac`)).toEqual([]);
    expect(await namesOf(`${command} /acme*`)).toEqual(NAMES);
  },
);

test("pico admin space counts whole segments, unless the prefix ends with *", async () => {
  for (const name of ["/space/a", "/space2"]) await client.stream(name).create({ contentType: "text/plain", body: "text" });
  const spaceOf = async (prefix: string): Promise<string[]> => {
    const { items } = JSON.parse((await pico(`admin space --json --prefix ${prefix}`)).join(""));
    return items.map(({ name }: { name: string }) => name).sort();
  };
  expect(await spaceOf("/space")).toEqual(["/space/a"]);
  expect(await spaceOf("/space*")).toEqual(["/space/a", "/space2"]);
});

test("under an automatic prefix, a relative and an absolute prefix both cover whole segments", async () => {
  const [token = ""] = await pico("admin tokens issue tenant --prefix /acme/ --read --write --auto-prefix");
  for (const command of ["ls", "queue ls", "group ls"]) {
    for (const prefix of ["a", "/acme/a"]) expect(await namesOf(`${command} ${prefix}`, token)).toEqual(["a", "a/b"]);
  }
});

test("the client's prefix covers whole segments across pages, and startsWith is plain text", async () => {
  const streams = await Array.fromAsync(client.list({ prefix: "/acme", pageSize: 1 }), ({ name }) => name);
  expect(streams.filter((name) => !name.endsWith("/dead"))).toEqual(UNDER_ACME);
  expect(await Array.fromAsync(client.listQueues({ prefix: "/acme", pageSize: 1 }))).toEqual(UNDER_ACME);
  expect(await Array.fromAsync(client.listGroups({ prefix: "/acme", pageSize: 1 }))).toEqual(UNDER_ACME);
  expect(await Array.fromAsync(client.listQueues({ startsWith: "/acme" }))).toEqual(NAMES);
  await expect(client.listPage({ prefix: "/a", startsWith: "/a" })).rejects.toThrow("prefix cannot be combined with startsWith");
});

test.each(["/", "/_groups", "/_sys/queues"])("the prefix of GET %s is plain text", async (path) => {
  const response = await fetch(`${node.pico}${path}?prefix=/acme`, { headers: { authorization: `Bearer ${ROOT}` } });
  expect(await response.text()).toContain('"/acme2"');
});

test.each(["ls --outputs", "queue ls", "group ls"])("pico %s prints no other tenant's name that a node returns", async (command) => {
  const streams = await fetch(`${node.pico}/?prefix=/acme`, { headers: { authorization: `Bearer ${ROOT}` } });
  const page = command.startsWith("ls") ? await streams.json() : { items: NAMES };
  await using server = Bun.serve({ hostname: "127.0.0.1", port: 0, fetch: () => Response.json(page) });
  expect(await namesOf(`${command} /acme --endpoint http://127.0.0.1:${server.port}`)).toEqual(UNDER_ACME);
});

test.each<[string, string, boolean]>([
  ["/a/a", "/a/a2", false],
  ["/a/a", "/a/a/b", true],
  ["/tenant/a/b", "a/b/c", true],
  ["/tenant/a/b", "a/b2", false],
  ["/tenant", "orders", true],
  ["mail", "mail2", false],
])("under the prefix %s, the listed name %s is selected: %p", (prefix, name, isSelected) => {
  expect(isListed({ prefix }, name)).toBe(isSelected);
});
