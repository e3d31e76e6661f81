/** `pico append --file` and `pico read --save`, against a real node on a directory and on MinIO. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { runProgram } from "../../../src/cli/program.ts";
import { PicoClient } from "../../../src/client/index.ts";
import { outcomeOf, PayloadRequests } from "../../services/payloads/payload-cluster.ts";
import { type ServingNode, serveNode } from "../../support/command.ts";
import { describeOnMinio } from "../../support/minio.ts";
import { sampleBytes } from "../../support/payload-bytes.ts";
import { makeTemporaryFolder, type TemporaryFolder } from "../../support/temporary-folder.ts";
import { FakeProcess } from "../fake-process.ts";

const TEST_MS_MAX = 90_000;
const BYTES = sampleBytes(3_000_000);

/** Starts a node for the tests of the enclosing `describe`, in a directory that has the file `big.mp4`. */
function useNode(flags: () => readonly string[]) {
  let folder: TemporaryFolder;
  let node: ServingNode;
  beforeAll(async () => {
    folder = await makeTemporaryFolder();
    writeFileSync(join(folder.path, "big.mp4"), BYTES);
    node = await serveNode(join(folder.path, "data"), flags());
  }, TEST_MS_MAX);
  afterAll(async () => {
    await node.kill();
    await folder[Symbol.asyncDispose]();
  }, TEST_MS_MAX);
  return {
    url: () => node.picoUrl,
    path: (...parts: string[]) => join(folder.path, ...parts),
    async pico(line: string, { input = "", isErrorsTerminal = false } = {}) {
      const self = new FakeProcess({
        input,
        isErrorsTerminal,
        environment: { PICO_ENDPOINT: node.picoUrl, PICO_TOKEN: "for-the-node-only" },
      });
      const exitCode = await runProgram(line.split(" "), Object.assign(self, { workingDirectory: folder.path }));
      return { exitCode, output: self.outputText, errors: self.errorText };
    },
  };
}

function testRoundTrip({ pico, path }: ReturnType<typeof useNode>): void {
  test(
    "a file is appended to a stream and to a topic, and saved unchanged",
    async () => {
      await pico("create /videos");
      await pico("append /videos", { input: "inline\n" });
      expect(await pico("append /videos --file big.mp4 --key u7 --header a=b")).toEqual({
        exitCode: 0,
        output: "",
        errors: "start=1 next=2\n",
      });
      const read = await pico("read /videos --save out --json");
      expect(read).toMatchObject({ exitCode: 0, errors: "saved out/1.mp4\n" });
      expect(JSON.parse(read.output.split("\n")[1] ?? "")).toMatchObject({
        key: "u7",
        headers: [
          { name: "a", value: "b" },
          { name: "pico-file-name", value: "big.mp4" },
        ],
        payload: { size: BYTES.length, contentType: "video/mp4", fileName: "big.mp4" },
      });
      await pico("create /clips --partitions 3");
      expect((await pico("append /clips --file big.mp4 --partition 2 --content-type a/b")).errors).toBe("start=0 next=1\n");
      expect((await pico("append /clips --file big.mp4 --key u7")).errors).toMatch(/^segment=\d start=\d next=\d\n$/);
      expect((await pico("read /clips --save out")).errors).toContain("saved out/2-0.bin\n");
      expect(readdirSync(path("out"))).toHaveLength(3);
      for (const name of readdirSync(path("out"))) expect(Buffer.compare(await Bun.file(path("out", name)).bytes(), BYTES)).toBe(0);
    },
    TEST_MS_MAX,
  );
}

describe("on a directory", () => {
  const node = useNode(() => []);
  const { pico, path } = node;
  testRoundTrip(node);

  test(
    "a terminal gets a progress bar",
    async () => {
      await pico("create /bar");
      expect((await pico("append /bar --file big.mp4", { isErrorsTerminal: true })).errors).toMatch(
        /hashing \[[#-]{24}\] \d+ % of 2\.9 MiB/,
      );
    },
    TEST_MS_MAX,
  );

  test(
    "--save keeps a complete file, never replaces another one, and leaves nothing of a corrupt payload",
    async () => {
      await pico("create /corrupt");
      await pico("append /corrupt --file big.mp4");
      const { output } = await pico("read /corrupt --save kept --json");
      const [key] = JSON.parse(output).payload.url.slice("/_sys/".length).split("?");
      writeFileSync(path("data/objects/picomq", key), BYTES.toReversed());
      expect((await pico("read /corrupt --save kept")).exitCode).toBe(0);
      expect(await pico("read /corrupt --save fresh")).toEqual({
        exitCode: 1,
        output: "",
        errors: expect.stringContaining("payload_mismatch"),
      });
      expect(readdirSync(path("fresh"))).toEqual([]);
      writeFileSync(path("fresh/0.mp4"), "mine");
      expect((await pico("read /corrupt --save fresh")).errors).toContain("exists and is not this record's payload");
      expect(await Bun.file(path("fresh/0.mp4")).text()).toBe("mine");
    },
    TEST_MS_MAX,
  );

  test(
    "--keep-names uses the writers' names, stays in the directory, and never replaces a file",
    async () => {
      await pico("create /named");
      await pico("append /named --file ./big.mp4");
      writeFileSync(path("small.txt"), "small");
      for (const name of ["big.mp4", "../.hidden", ".."]) await pico(`append /named --file small.txt --header pico-file-name=${name}`);
      const names = ["big.mp4", "1-big.mp4", "hidden", "3.txt"];
      const saved = names.map((name) => `saved named/${name}\n`).join("");
      for (let run = 0; run < 2; run++) expect((await pico("read /named --save named --keep-names")).errors).toBe(saved);
      expect(readdirSync(path("named")).sort()).toEqual(names.sort());
    },
    TEST_MS_MAX,
  );

  test.each([
    ["read /videos --keep-names", 2, "--keep-names needs --save"],
    ["append /videos --file absent.mp4", 2, '--file "absent.mp4" does not exist'],
    ["append /videos --file data", 2, "is not a regular file"],
    ["append /videos --file big.mp4 --batch 5", 2, "--batch"],
    ["append /absent --file big.mp4", 1, "there is no stream /absent"],
    ["append /videos --file big.mp4 --protocol ds", 1, "Durable Streams has no payloads"],
    ["read /videos --save out --protocol ds", 1, "use --protocol pico"],
  ])(
    "%s is rejected",
    async (line, exitCode, message) => {
      expect(await pico(line)).toEqual({ exitCode, output: "", errors: expect.stringContaining(message) });
    },
    TEST_MS_MAX,
  );
});

describeOnMinio("on MinIO", (server) => {
  describe("directly", () => {
    const node = useNode(() => ["--storage", server().uri("/direct")]);
    testRoundTrip(node);

    test(
      "the store rejects a wrong or second upload, and the node an append without one",
      async () => {
        const requests = new PayloadRequests(node.url());
        await requests.create("/raw");
        const reserved = await requests.reserve("/raw", "right");
        expect(reserved.upload.url).toStartWith(`${server().endpoint}/`);
        expect((await requests.upload(reserved, "wrong")).status).toBe(400);
        expect((await requests.upload(reserved, "too long")).status).toBe(403);
        expect(await outcomeOf(requests.append("/raw", reserved.ticket))).toBe("409 payload_missing");
        const digest = { size: 1, sha256: "0".repeat(64) };
        const wrong = new PicoClient({ url: node.url() }).stream("/raw").appendPayload(Uint8Array.of(1), { digest });
        await expect(wrong).rejects.toMatchObject({ code: "payload_mismatch" });
        expect(await requests.records("/raw")).toEqual([]);
        expect((await requests.upload(reserved, "right")).status).toBe(200);
        expect((await requests.upload(reserved, "right")).status).toBe(412);
        expect(await outcomeOf(requests.append("/raw", reserved.ticket))).toBe("200");
        expect(await requests.contents("/raw")).toEqual(["right"]);
      },
      TEST_MS_MAX,
    );
  });

  describe("under another host name than the node uses", () => {
    const publicUrl = () => server().endpoint.replace("127.0.0.1", "localhost");
    const node = useNode(() => ["--storage", server().uri("/public"), "--payload-endpoint", publicUrl()]);
    testRoundTrip(node);

    test(
      "uploads and downloads are signed for that name",
      async () => {
        const requests = new PayloadRequests(node.url());
        await requests.create("/raw");
        const reserved = await requests.reserve("/raw", "right");
        expect(reserved.upload.url).toStartWith(`${publicUrl()}/`);
        expect((await requests.upload(reserved, "right")).status).toBe(200);
        expect(await outcomeOf(requests.append("/raw", reserved.ticket))).toBe("200");
        const [record] = await requests.records("/raw");
        const download = await fetch(`${node.url()}${record?.payload?.url}`);
        expect([new URL(download.url).origin, await download.text()]).toEqual([publicUrl(), "right"]);
        expect((await fetch(download.url.replace("localhost", "127.0.0.1"))).status).toBe(403);
      },
      TEST_MS_MAX,
    );
  });

  describe("through the node", () => {
    const node = useNode(() => ["--storage", server().uri("/through"), "--payload-endpoint", "node"]);
    testRoundTrip(node);

    test(
      "the upload URL is the node's own",
      async () => {
        const requests = new PayloadRequests(node.url());
        await requests.create("/raw");
        const reserved = await requests.reserve("/raw", "right");
        expect(reserved.upload.url).toStartWith(`${node.url()}/_sys/payloads/`);
        expect(await outcomeOf(requests.upload(reserved, "wrong"))).toBe("422 payload_mismatch");
      },
      TEST_MS_MAX,
    );
  });
});
