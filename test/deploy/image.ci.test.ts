import { expect, test } from "bun:test";
import { join } from "node:path";
import { documentedBlock } from "../e2e/systems/documented-commands.ts";
import { MemoryNode } from "../support/memory-node.ts";
import { makeTemporaryFolder } from "../support/temporary-folder.ts";
import { readShipped, run } from "./deploy-files.ts";
import { IMAGE_VARIABLES, imageInstruction, settingsOf } from "./launch.ts";

const readSettings = () => settingsOf(JSON.parse(imageInstruction("CMD")), IMAGE_VARIABLES);
const checkHealth = (port: string | number | undefined) => run([process.execPath, "deploy/docker/health-check.js", String(port)], {});

test("the image requires tokens, keeps its data in its volume, and listens on the ports that it exposes", async () => {
  const { auth, dataDirectory, pico, durableStreams, admin, kafka } = await readSettings();
  expect(auth).toEqual({ isRequired: true, bootstrapToken: null });
  expect(dataDirectory).toBe(imageInstruction("VOLUME"));
  const ports = imageInstruction("EXPOSE").split(" ");
  expect([pico?.listen, durableStreams?.listen, admin?.listen, kafka?.listen]).toEqual(
    ports.map((port) => ({ host: "0.0.0.0", port: Number(port) })),
  );
  expect(imageInstruction("HEALTHCHECK")).toEndWith(`"${admin?.listen.port}"]`);
});

test("the guide's command for Railway leaves no trace of the keyword that it rejects, and changes nothing else", async () => {
  await using clone = await makeTemporaryFolder();
  const dockerfile = readShipped("Dockerfile");
  await Bun.write(join(clone.path, "Dockerfile"), dockerfile);
  await Bun.$`sh -c ${documentedBlock("docs/operate/platforms.md", "railway")}`.cwd(clone.path);
  const written = await Bun.file(join(clone.path, "Dockerfile.railway")).text();
  expect(written).not.toMatch(/volume/i);
  expect(written).toBe(dockerfile.replace("VOLUME /var/lib/pico\n", ""));
}, 180_000);

test("the health check passes on a node that is ready", async () => {
  await using node = await MemoryNode.start();
  expect(await checkHealth(new URL(node.admin).port)).toMatchObject({ exitCode: 0 });
}, 180_000);

test("the health check fails on a node that is not ready, and prints the response", async () => {
  await using server = Bun.serve({ hostname: "127.0.0.1", port: 0, fetch: () => Response.json({ phase: "recovering" }, { status: 503 }) });
  expect(await checkHealth(server.port)).toEqual({ exitCode: 1, output: expect.stringContaining('503 {"phase":"recovering"}') });
}, 180_000);
