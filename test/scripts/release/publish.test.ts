import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { mkdtempSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { version } from "../../../package.json";
import { CHECKSUMS_NAME, checksumsOf } from "../../../scripts/release/checksums.ts";
import { archiveName, PLATFORMS } from "../../../scripts/release/platforms.ts";
import { releaseNotes } from "../../../scripts/release/publish/changelog.ts";
import type { Environment } from "../../../scripts/release/publish/commands.ts";
import type { Sources } from "../../../scripts/release/publish/preconditions.ts";
import { NPM_NAMES, WHEEL_BYTES_MAX } from "../../../scripts/release/publish/release-files.ts";
import { checkAccess, dryRun, type PublishDeps, publish } from "../../../scripts/release/publish/steps.ts";
import { COMMIT, FakeServices, NPM_TOKEN, PYPI_TOKEN } from "./fake-services.ts";

const LINUX_TAGS = ["manylinux_2_17_x86_64", "manylinux_2_17_aarch64", "musllinux_1_2_x86_64", "musllinux_1_2_aarch64"];
const TAGS = [...LINUX_TAGS, "macosx_13_0_x86_64", "macosx_13_0_arm64", "win_amd64"];
const CLIENT_WHEEL = `picomq_client-${version}-py3-none-any.whl`;
const WHEELS = [CLIENT_WHEEL, ...TAGS.map((tag) => `picomq_server-${version}-py3-none-${tag}.whl`)];
const FILES = [...PLATFORMS.map(archiveName), ...NPM_NAMES.map((name) => `${name}-${version}.tgz`), ...WHEELS];
const SPECIFIERS = NPM_NAMES.map((name) => `${name}@${version}`);
const SOURCES: Sources = {
  version,
  pythonVersion: version,
  changelog: `# Changelog\n\n## ${version}\n\n- [New](docs/a.md)\n\n## 0.1.0\n\n- Old\n`,
};
const OWNERS_RUN: Environment = {
  GITHUB_EVENT_NAME: "workflow_dispatch",
  GITHUB_REF_TYPE: "tag",
  GITHUB_REF_NAME: `v${version}`,
  GITHUB_SHA: COMMIT,
  GITHUB_ACTOR: "Owner",
  GITHUB_TRIGGERING_ACTOR: "Owner",
  GITHUB_SERVER_URL: "https://example.com",
  GITHUB_REPOSITORY: "team/repository",
  RELEASE_OWNER: "owner",
  NPM_TOKEN,
  PYPI_TOKEN,
};

let directory = "";
let services = new FakeServices();
let lines: string[] = [];

function build(content: string, names: readonly string[] = FILES): void {
  for (const name of FILES) rmSync(join(directory, name), { force: true });
  for (const name of names) writeFileSync(join(directory, name), `${content} of ${name}`);
  writeFileSync(join(directory, CHECKSUMS_NAME), checksumsOf(directory));
}

function deps(variables: Environment = {}, sources: Partial<Sources> = {}): PublishDeps {
  const environment = { ...OWNERS_RUN, ...variables };
  return { run: services.run, log: (line) => lines.push(line), environment, sources: { ...SOURCES, ...sources }, directory };
}

function claimNames(account: string): void {
  for (const name of NPM_NAMES) services.npmOwners.set(name, account);
}

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "pico-publish-"));
  services = new FakeServices();
  lines = [];
  build("first build");
});

afterEach(() => rmSync(directory, { recursive: true }));

describe.each([
  { kind: "a first release, with npm's token,", variables: {}, npmStore: "npmStage" },
  { kind: "a later release, without npm's token,", variables: { NPM_TOKEN: "" }, npmStore: "npm" },
] as const)("$kind", ({ variables, npmStore }) => {
  function startOver(): void {
    services = new FakeServices();
    if (npmStore === "npm") claimNames("owner");
  }

  function expectAllPublished(): void {
    expect([...services[npmStore].keys()]).toEqual(SPECIFIERS);
    expect([...services.pypi.keys()]).toEqual(WHEELS);
    expect(new Set(services.release?.assets.keys())).toEqual(new Set([...FILES, CHECKSUMS_NAME]));
    expect(services.release?.isDraft).toBe(false);
  }

  beforeEach(startOver);

  test("publishes every file, with the changelog's entry as its notes", async () => {
    await publish(deps(variables));
    expectAllPublished();
    expect(services.release?.notes).toBe(`- [New](https://example.com/team/repository/blob/v${version}/docs/a.md)`);
    expect([...services.commands, ...lines].join("\n")).not.toContain("secret-of");
  });

  test("is finished by a second run, whichever write has failed", async () => {
    await publish(deps(variables));
    const { writeCount } = services;
    for (let write = 1; write <= writeCount; write++) {
      startOver();
      services.failingWrite = write;
      await expect(publish(deps(variables))).rejects.toThrow("connection reset");
      expect(services.release?.isDraft).toBe(write < writeCount);
      await publish(deps(variables));
      expectAllPublished();
    }
  });

  const FAILING_WRITES = [2, FILES.length + 4, FILES.length + WHEELS.length + 4];
  test.each(FAILING_WRITES)("is not finished by another build after write %d has failed", async (write) => {
    services.failingWrite = write;
    await expect(publish(deps(variables))).rejects.toThrow("connection reset");
    build("second build");
    await expect(publish(deps(variables))).rejects.toThrow('from another build; choose "Re-run failed jobs"');
    expect(services.writeCount).toBe(write);
  });

  test("is left to another build if PyPI refuses it", async () => {
    await expect(publish(deps({ ...variables, PYPI_TOKEN: "of-another-account" }))).rejects.toThrow("403");
    expect(services.npm.size).toBe(0);
    expect(lines.join("\n")).not.toContain("npm stage approve");
    build("second build");
    await expect(publish(deps(variables))).rejects.toThrow("`npm stage reject ID`");
    services.release = undefined;
    services.npmStage.clear();
    await publish(deps(variables));
    expectAllPublished();
    expect(lines.join("\n").includes("npm stage approve")).toBe(npmStore === "npmStage");
  });
});

test("PyPI gets nothing if npm refuses to stage a package", async () => {
  services.npmStage.set(`picomq@${version}`, "hash of another build");
  await expect(publish(deps())).rejects.toThrow("E409");
  expect(services.pypi.size).toBe(0);
});

test("the check of access says that it has not tried PyPI's token", async () => {
  await checkAccess(deps({ PYPI_TOKEN: "expired" }));
  expect(lines).toEqual([expect.stringContaining("only an upload shows whether PyPI and npm accept")]);
});

test("an interrupted upload to GitHub is repeated", async () => {
  services.release = { isDraft: true, notes: "", assets: new Map([[CLIENT_WHEEL, null]]) };
  await publish(deps());
  expect(services.release.assets.get(CLIENT_WHEEL)).toStartWith("sha256:");
});

test("a dry run needs no secret, checks every package, and writes nothing", async () => {
  await dryRun({ ...deps(), environment: {} });
  expect(services.writeCount).toBe(0);
  const wheels = WHEELS.map((name) => join(directory, name)).join(" ");
  expect(services.commands.filter((command) => !command.startsWith("npm view"))).toEqual([
    ...NPM_NAMES.map((name) => `npm publish --dry-run ${join(directory, `${name}-${version}.tgz`)}`),
    `twine check --strict ${wheels}`,
    `uv publish --no-config --trusted-publishing=never --dry-run ${wheels}`,
  ]);
});

describe("nothing is uploaded", () => {
  async function expectRejection(given: PublishDeps, message: string): Promise<void> {
    await expect(publish(given)).rejects.toThrow(message);
    expect(services.writeCount).toBe(0);
  }

  test.each<[string, Environment, string]>([
    ["at the push of a tag", { GITHUB_EVENT_NAME: "push" }, "only a manual start"],
    ["from a branch that is named like the tag", { GITHUB_REF_TYPE: "branch" }, "start it on the version's tag"],
    ["from the tag of another version", { GITHUB_REF_NAME: "v0.0.1" }, `the tag is v0.0.1, but package.json calls for v${version}`],
    ["in a fork, which names no owner", { RELEASE_OWNER: "" }, "lacks the variable RELEASE_OWNER"],
    ["if another account repeats the owner's run", { GITHUB_TRIGGERING_ACTOR: "member" }, "member has started or repeated"],
    ["if the owner repeats another account's run", { GITHUB_ACTOR: "member" }, "member has started or repeated"],
    ["without PyPI's token", { PYPI_TOKEN: "" }, "lacks the secret PYPI_TOKEN"],
    ["without npm's token, if a package is new", { NPM_TOKEN: "" }, "needs the secret NPM_TOKEN"],
    ["if npm's token has expired", { NPM_TOKEN: "expired" }, "E401"],
  ])("%s", (_name, variables, message) => expectRejection(deps(variables), message));

  test.each<[string, Partial<Sources>, string]>([
    ["if the Python client has another version", { pythonVersion: "0.0.1" }, "pyproject.toml has the version 0.0.1"],
    ["for a version with a suffix", { version: "1.0.0-rc.1" }, "use three numbers"],
    ["if the changelog has a newer entry", { changelog: `## Unreleased\n- a\n## ${version}\n- b\n` }, 'is "Unreleased"'],
    ["if the changelog's entry is empty", { changelog: `## ${version}\n\n## 0.1.0\n- a\n` }, "is empty"],
  ])("%s", (_name, sources, message) => expectRejection(deps({}, sources), message));

  test("if the tag has moved since the run began", async () => {
    services.taggedCommit = "b".repeat(40);
    await expectRejection(deps(), `is now at ${services.taggedCommit}, but this run has built ${COMMIT}`);
  });

  test("if a name on npm belongs to another account", async () => {
    claimNames("owner-of-another-project");
    await expectRejection(deps(), "picomq-client on npm does not belong to owner");
  });

  test("if the release on GitHub has a file that no build makes", async () => {
    services.release = { isDraft: true, notes: "", assets: new Map([["extra.zip", "sha256:00"]]) };
    await expectRejection(deps(), "has extra.zip from another build");
  });

  test("from a release for one platform", async () => {
    build(
      "first build",
      FILES.filter((name) => !/arm64|aarch64|musl|darwin|macosx|win/.test(name)),
    );
    await expectRejection(deps(), "run `npm run release` without --platform");
  });

  test.each(FILES)("without %s", async (absent) => {
    build(
      "first build",
      FILES.filter((name) => name !== absent),
    );
    await expectRejection(deps(), "run `npm run release`");
  });

  test.each([CLIENT_WHEEL, "extra.whl"])("if %s was written after the build", async (name) => {
    writeFileSync(join(directory, name), "other bytes");
    await expectRejection(deps(), "differ from those in SHA256SUMS");
  });

  test("if a wheel is within a tenth of PyPI's limit", async () => {
    truncateSync(join(directory, CLIENT_WHEEL), WHEEL_BYTES_MAX + 1);
    await expectRejection(deps(), "more than 94371840 is too close to PyPI's limit");
  });
});

test("the notes have no wrapped lines and no relative links, except in code", () => {
  const code = "```js\nhandlers[0](a)\nb\n```";
  const entry = `One\ntwo.\n\n- [a](docs/a.md#b)\n  and [c](https://example.org/c)\n- [d](#010)\n\n${code}`;
  expect(releaseNotes(entry, "https://example.com/v1")).toBe(
    `One two.\n\n- [a](https://example.com/v1/docs/a.md#b) and [c](https://example.org/c)\n- [d](https://example.com/v1/CHANGELOG.md#010)\n\n${code}`,
  );
});
