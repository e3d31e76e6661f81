/** An invalid Postgres URL never reveals its password, wherever it is passed. */
import { expect, test } from "bun:test";
import { runProgram } from "../../../src/cli/program.ts";
import { IS_LONG_RUN } from "../../support/long-run.ts";
import { FakeProcess } from "../fake-process.ts";

const SECRET = "hunter2";
/** An all-digit password, which can be mistaken for a port. */
const SECRET_PORT = "98765";

/** Typical mistakes: a missing host, an unencoded character, or a misspelled scheme. */
const WRONG_URLS = [
  `postgres://u:${SECRET}/db`,
  `postgres://u:${SECRET_PORT}/db`,
  `postgres://u@v:${SECRET}/db`,
  `postgres://u@v:${SECRET_PORT}/db`,
  `postgres://u:${SECRET}`,
  `postgres://u:p@${SECRET}`,
  `postgres://u:p@ss@${SECRET}/db`,
  `postgres://u:p/${SECRET}@h/db`,
  `postgres://u@h/db?${SECRET}`,
  `postgres://u@h/db?${SECRET}=1`,
  `postgres://u@h/db?sslmode=${SECRET}`,
  `postgres://u:p#${SECRET}@h:0/db`,
  `postgres://u@h/db&password=${SECRET}`,
  `postgres://u@h/db?password=p&${SECRET}`,
  `postgres://u:%zz${SECRET}@h/db`,
  `postgres://u:p@h,${SECRET}!/db`,
  `postgres:u:${SECRET}/db`,
  `postgres:/u:${SECRET}/db`,
  `postgresql://u:${SECRET}/db`,
  `Postgres://u:${SECRET}/db`,
  `postgress://u:${SECRET}/db`,
  `pg://u:${SECRET}/db`,
  ` postgres://u:${SECRET}/db`,
  `"postgres://u:${SECRET}/db"`,
  `u:${SECRET}/db`,
];
const WAL_URLS = [...WRONG_URLS.map((url) => `7@${url}`), `x@postgres://u:${SECRET}/db`, `99999@postgres://u:${SECRET}/db`];

interface Case {
  readonly words: readonly string[];
  readonly environment?: Readonly<Record<string, string>>;
}

const COMMANDS: readonly (readonly string[])[] = [["serve"], ["doctor"], ["backup", "--to", "/nowhere/copy"], ["restore"]];

function casesOf(command: readonly string[]): Case[] {
  const ways = (flag: string, variable: string, url: string): Case[] => [
    { words: [...command, flag, url] },
    { words: [...command, `${flag}=${url}`] },
    { words: command, environment: { [variable]: url } },
  ];
  const storageCases = (url: string) => [...ways("--wal", "PICO_WAL", url), ...ways("--storage", "PICO_STORAGE", url)];
  return [
    ...WRONG_URLS.flatMap((url) => [...ways("--meta-url", "PICO_META_URL", url), ...storageCases(url)]),
    ...WAL_URLS.flatMap(storageCases),
    ...["file", "1@mem", "s3"].flatMap((scheme) => storageCases(`${scheme}:postgres://u:${SECRET}/db`)),
    { words: [...command, `postgres://u:${SECRET}@h/db`] },
    { words: [...command, `--meta-ur=postgres://u:${SECRET}@h/db`] },
    { words: [...command, "--meta-ur", `postgres://u:${SECRET}@h/db`] },
  ];
}

/** The commands share their parsers, so outside a long run only `serve` gets every case. The step is coprime to the ways of giving a URL. */
function sampleOf(command: readonly string[]): Case[] {
  const cases = casesOf(command);
  return IS_LONG_RUN || command[0] === "serve" ? cases : cases.filter((_, at) => at % 7 === 0 || at >= cases.length - 3);
}

for (const command of COMMANDS) {
  test(`pico ${command[0]} rejects an invalid Postgres URL without printing its password`, async () => {
    for (const { words, environment = {} } of sampleOf(command)) {
      const self = new FakeProcess({ environment });
      const exitCode = await runProgram(words, self);
      const printed = self.outputText + self.errorText;
      const given = [...words, ...Object.values(environment)].join(" ");
      expect([given, exitCode === 0, printed === "", printed.includes(SECRET), printed.includes(SECRET_PORT)]).toEqual([
        given,
        false,
        false,
        false,
        false,
      ]);
    }
  });
}

test("an invalid string of keywords is redacted too", async () => {
  const texts = [
    `host=h password=${SECRET}`,
    `"host=h password=${SECRET}"`,
    `host=h dbname=d user= password=${SECRET}`,
    `Server=h;User Id=u;Password=${SECRET};`,
  ];
  for (const words of texts.flatMap((text) => [["--meta-url", text], ["--wal", text], [`--meta-ur=${text}`], [text]])) {
    const self = new FakeProcess();
    expect(await runProgram(["doctor", ...words], self)).not.toBe(0);
    expect(self.errorText).toContain("***");
    expect(self.errorText).not.toContain(SECRET);
  }
});

test("a URL given as the command is redacted too", async () => {
  const self = new FakeProcess();
  expect(await runProgram([`postgres://u:it's-${SECRET}@h/db`], self)).toBe(2);
  expect(self.errorText).toMatch(/postgres:\*\*\*'.*see pico --help/);
  expect(self.errorText).not.toContain(SECRET);
});
