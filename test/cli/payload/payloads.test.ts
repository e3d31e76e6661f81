/** `pico append --file` and `pico read --save`, against a real node on a directory. */
import { describe, expect, test } from "bun:test";
import { readdirSync, writeFileSync } from "node:fs";
import { BYTES, TEST_MS_MAX, testRoundTrip, useNode } from "./payload-commands.ts";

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
