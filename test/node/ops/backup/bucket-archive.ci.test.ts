/** An archive in a bucket that has other credentials than the store, lacks conditional writes, fails at times, or freezes objects. */
import { expect, setDefaultTimeout, test } from "bun:test";
import fs from "node:fs";
import { MIB } from "../../../../src/lib/units.ts";
import { runCommand } from "../../../support/command.ts";
import { FAKE_BUCKET, FakeS3, refusal } from "../../../support/fake-s3.ts";
import { FileNode, makeFilledSite } from "./site.ts";

setDefaultTimeout(180_000);

const ARCHIVE = `s3://${FAKE_BUCKET}?profile=offsite`;
const isPayload = ({ key }) => key.includes("/payloads/");
const isDataObject = ({ key }) => key.includes("/data/");

/** The environment names the provider of the store, and only the profile that of the archive. */
async function setUp(payload?: string) {
  const site = await makeFilledSite(payload);
  const [home, offsite] = [await FakeS3.start(), await FakeS3.start({ isArchive: true, hasNoConditions: true })];
  const credentials = site.newPath();
  fs.writeFileSync(
    credentials,
    `[offsite]\naws_access_key_id = offsite-key\naws_secret_access_key = secret\nregion = eu-west-9\nendpoint_url = ${offsite.endpoint}\n`,
  );
  const environment = {
    AWS_EC2_METADATA_DISABLED: "true",
    AWS_SHARED_CREDENTIALS_FILE: credentials,
    AWS_ACCESS_KEY_ID: "home-key",
    AWS_SECRET_ACCESS_KEY: "secret",
    AWS_REGION: "us-east-1",
    AWS_ENDPOINT_URL: home.endpoint,
  };
  let rules = "";
  const answerWith = (parameter, body) =>
    offsite.plan(
      ({ query }) => query.has(parameter),
      {
        kind: "answer",
        get answer() {
          return { status: 200, body: body() };
        },
      },
      Number.POSITIVE_INFINITY,
    );
  answerWith("versioning", () => "<VersioningConfiguration/>");
  answerWith("lifecycle", () => `<LifecycleConfiguration>${rules}</LifecycleConfiguration>`);
  const pico = async (...words) => {
    const { exitCode, output, errors } = await runCommand(words, "", environment);
    return `${exitCode} ${output}${errors}`;
  };
  return {
    home,
    offsite,
    pico,
    addRule(id, prefix, action) {
      rules += `<Rule><ID>${id}</ID><Filter><Prefix>${prefix}</Prefix></Filter><Status>Enabled</Status>${action}</Rule>`;
    },
    backUp: (to = ARCHIVE) => pico("backup", "--data-dir", site.data, "--to", to),
    restore: (directory = site.newPath()) => pico("restore", "--data-dir", directory, "--from", ARCHIVE),
    async restoredPayloads() {
      const directory = site.newPath();
      expect(await this.restore(directory)).toStartWith("0 restored");
      await using node = await FileNode.start(directory);
      return await node.contents("/p");
    },
    async [Symbol.asyncDispose]() {
      await Promise.all([home.stop(), offsite.stop(), site[Symbol.asyncDispose]()]);
    },
  };
}

test("the profile gives the archive its credentials, region and endpoint, and no write has a condition", async () => {
  await using stage = await setUp();
  for (let night = 0; night < 2; night++) expect(await stage.backUp()).toStartWith("0 backed up");
  expect(await stage.restoredPayloads()).toEqual(["payload"]);
  const signers = new Set(
    stage.offsite.requests.map(({ headers }) =>
      headers.authorization
        ?.match(/=(\S+?)\/\d+\/(\S+?)\//)
        ?.slice(1)
        .join(),
    ),
  );
  expect([...signers]).toEqual(["offsite-key,eu-west-9"]);
  expect(await stage.backUp(`s3://${FAKE_BUCKET}?profile=ofsite`)).toMatch(/^1 .*there is no AWS profile "ofsite"/);
  expect(stage.home.requests).toEqual([]);
});

test("a large payload is copied again after a failed request, and is read in large parts", async () => {
  const payload = "0123456789abcdef".repeat((17 * MIB) / 16);
  await using stage = await setUp(payload);
  const { offsite } = stage;
  for (const answer of [refusal(500, "InternalError"), refusal(503, "SlowDown"), refusal(409, "OperationAborted")]) {
    offsite.plan((request) => request.method === "PUT" && isPayload(request), { kind: "answer", answer });
  }
  expect(await stage.backUp()).toStartWith("0 backed up");
  expect(offsite.count((request) => request.method === "PUT" && isPayload(request))).toBe(4);
  offsite.plan((request) => request.method === "GET" && isPayload(request), { kind: "answer", answer: refusal(503, "SlowDown") });
  expect((await stage.restoredPayloads()).map((content) => content === payload)).toEqual([true]);
  expect(offsite.count((request) => request.method === "GET" && isPayload(request))).toBe(4);
});

test("lifecycle rules that apply to the archive are reported", async () => {
  await using stage = await setUp();
  stage.addRule("logs", "logs/", "<Expiration><Days>1</Days></Expiration>");
  expect(await stage.backUp()).not.toContain("lifecycle");
  stage.addRule("tidy", "", "<Expiration><Days>30</Days></Expiration>");
  stage.addRule("cold", "picomq", "<Transition><Days>7</Days><StorageClass>DEEP_ARCHIVE</StorageClass></Transition>");
  const both = /^0 (?=.*deletes objects by [^\n]*tidy[^\n]* after 30 days)(?=.*moves objects to Glacier by [^\n]*cold)/s;
  expect(await stage.backUp()).toMatch(both);
  expect(await stage.pico("backup", "--to", ARCHIVE, "--list")).toMatch(both);
});

test("a generation with an object in Glacier is not called good, and restores once that is thawed", async () => {
  await using stage = await setUp();
  const { offsite } = stage;
  await stage.backUp();
  const freeze = (answer) => ({ ...answer, body: answer.body.replace(/\/data\/[^<]*<\/Key>/, "$&<StorageClass>GLACIER</StorageClass>") });
  offsite.plan(({ query }) => query.has("list-type"), { kind: "change", change: freeze }, Number.POSITIVE_INFINITY);
  let isThawed = false;
  offsite.plan(
    (request) => request.method === "GET" && isDataObject(request) && !isThawed,
    { kind: "answer", answer: refusal(403, "InvalidObjectState") },
    Number.POSITIVE_INFINITY,
  );
  expect(await stage.pico("backup", "--to", ARCHIVE, "--list")).toMatch(/^1 .* frozen: 1 object .*GLACIER/);
  expect(await stage.backUp()).toMatch(/^0 .*1 object .*GLACIER/s);
  const refused = await stage.restore();
  expect(refused).toMatch(/^1 .*not restored: 1 object .*aws s3api restore-object/);
  expect(refused).not.toMatch(/credentials|--force/);
  isThawed = true;
  expect(await stage.restoredPayloads()).toEqual(["payload"]);
});
