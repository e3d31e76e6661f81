/** Follows the docs with the version of SeaweedFS that they name. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { readShipped } from "../../../deploy/deploy-files.ts";
import { CheckedStream } from "../checked-stream.ts";
import { commandsOf, documentedBlock, fillIn, followWalkthrough } from "../documented-commands.ts";
import { installCondaPackages } from "../install.ts";
import { describeAsRoot, SET_UP_MS_MAX, SYSTEM_TEST_MS_MAX } from "../requirements.ts";
import { type Daemon, Sandbox } from "../sandbox.ts";
import { STORE_CREDENTIALS } from "../servers.ts";
import type { Shell } from "../shell.ts";

setDefaultTimeout(SYSTEM_TEST_MS_MAX);

const PAGE = "docs/operate/object-storage.md";
const MIRROR_PAGE = "docs/operate/recovery/lost-database.md";
const VERSION = /^\| SeaweedFS ([\d.]+) \|/m.exec(readShipped(PAGE))?.[1];
const ENDPOINT = "http://127.0.0.1:8333";
const { AWS_ACCESS_KEY_ID: accessKey, AWS_SECRET_ACCESS_KEY: secretKey } = STORE_CREDENTIALS;
const IDENTITY = { name: "pico", credentials: [{ accessKey, secretKey }], actions: ["Admin", "Read", "Write", "List"] };
/** Each bucket takes several volumes. Small ones keep the server from reserving gigabytes. */
const SERVER_FLAGS = [
  "-dir . -ip 127.0.0.1 -ip.bind 127.0.0.1 -master.telemetry=false",
  "-master.volumeSizeLimitMB 64 -volume.max 100",
  "-s3 -s3.config s3.json -s3.port.iceberg 0",
];

describeAsRoot(`SeaweedFS ${VERSION}`, ["ip", "curl", "micromamba"], () => {
  let sandbox: Sandbox;

  beforeAll(async () => {
    const home = await installCondaPackages("seaweedfs", [`seaweedfs=${VERSION}`]);
    sandbox = await Sandbox.create();
    writeFileSync(join(sandbox.directory, "s3.json"), JSON.stringify({ identities: [IDENTITY] }));
    await sandbox.shell.run(`mkdir programs && mount --bind '${home}/bin' programs`);
    // The server leaves sockets in /tmp, so it gets the sandbox's directory as its /tmp.
    const server = `mount --rbind . /tmp && cd /tmp && exec programs/weed server ${SERVER_FLAGS.join(" ")}`;
    await sandbox.start("seaweedfs", `unshare --mount sh -c '${server}'`);
  }, SET_UP_MS_MAX);
  afterAll(() => sandbox[Symbol.asyncDispose]());

  /** Creates the bucket. Returns a shell in a new directory, where a node keeps its metadata. */
  async function prepare(bucket: string): Promise<Shell> {
    const signing = `--aws-sigv4 aws:amz:us-east-1:s3 --header 'x-amz-content-sha256: UNSIGNED-PAYLOAD' --user ${accessKey}:${secretKey}`;
    await sandbox.shell.waitUntil(`curl --fail --silent --show-error --request PUT ${signing} ${ENDPOINT}/${bucket}`);
    await sandbox.shell.run(`mkdir node-${bucket}`);
    return sandbox.shell.with({ directory: join(sandbox.directory, `node-${bucket}`), variables: STORE_CREDENTIALS });
  }

  function commandsFor(bucket: string): { readonly doctor: string; readonly serve: string } {
    const [doctor = "", serve = ""] = commandsOf(fillIn(documentedBlock(PAGE, "seaweedfs"), { BUCKET: bucket, HOST: "127.0.0.1" }));
    return { doctor, serve };
  }

  async function startNode(shell: Shell, command: string): Promise<Daemon> {
    const node = await sandbox.start("pico", command, shell);
    await shell.waitUntilNodeIsReady();
    return node;
  }

  test("the doctor accepts it, and a node keeps its records through a kill and the loss of its disk", async () => {
    const shell = await prepare("records");
    const { doctor, serve } = commandsFor("records");
    await shell.run(doctor);
    const killed = await startNode(shell, serve);
    const stream = await CheckedStream.create(shell, "/orders");
    await killed.stop("KILL");
    const restarted = await startNode(shell, serve);
    await stream.append(shell);
    await stream.expectComplete(shell);
    expect(await restarted.stop("TERM")).toBe(0);

    await shell.run("rm --recursive data");
    const blocks = [0, 1].map((position) => documentedBlock(MIRROR_PAGE, "rebuild-database", position));
    const fromMirror = fillIn(blocks.join("\n"), { "s3://picomq": `'s3://records?endpoint=${ENDPOINT}'` });
    const [restore = "", serveRestored = ""] = commandsOf(fromMirror);
    await shell.run(restore);
    const restored = await startNode(shell, serveRestored);
    await stream.expectComplete(shell);
    await shell.run("pico admin scrub --verify");
    expect(await restored.stop("TERM")).toBe(0);
  });

  test("a payload is uploaded and downloaded through the node", async () => {
    const shell = await prepare("payloads");
    const node = await startNode(shell, commandsFor("payloads").serve);
    await followWalkthrough(shell, documentedBlock("docs/guides/payloads.md", "protocol"));
    expect(await node.stop("TERM")).toBe(0);
  });

  test("a backup to another bucket restores into a third", async () => {
    await prepare("backups");
    const withStorage = (shell: Shell, bucket: string): Shell =>
      shell.with({ variables: { AWS_ENDPOINT_URL: ENDPOINT, PICO_STORAGE: `s3://${bucket}` } });
    const original = withStorage(await prepare("original"), "original");
    const copy = withStorage(await prepare("copy"), "copy");
    const [backUp = "", restore = ""] = commandsOf(documentedBlock("docs/operate/backup.md", "backup-restore"));
    const node = await startNode(original, commandsFor("original").serve);
    const stream = await CheckedStream.create(original, "/orders");
    await original.run(backUp);
    expect(await node.stop("TERM")).toBe(0);

    await copy.run(restore);
    const restored = await startNode(copy, commandsFor("copy").serve);
    await stream.expectComplete(copy);
    expect(await restored.stop("TERM")).toBe(0);
  });
});
