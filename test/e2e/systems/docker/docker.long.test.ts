/** Follows the page on Docker on a real engine, with stand-ins for the base images. */
import { afterAll, afterEach, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { CheckedStream } from "../checked-stream.ts";
import { commandsOf, documentedBlock, fillIn, followBlock } from "../documented-commands.ts";
import { describeAsRoot, SET_UP_MS_MAX } from "../requirements.ts";
import { Sandbox } from "../sandbox.ts";
import type { Shell } from "../shell.ts";
import { importBaseImages } from "./base-images.ts";
import { DockerEngine } from "./engine.ts";

// The first test of Compose compiles MinIO.
setDefaultTimeout(SET_UP_MS_MAX);

const PAGE = "docs/operate/docker.md";
const [COMPOSE_UP = "", COMPOSE_UP_WITH_POSTGRES = ""] = commandsOf(documentedBlock(PAGE, "compose"));

describeAsRoot("Docker", ["ip", "curl", "apt-get", "micromamba", "go"], () => {
  const opened = new AsyncDisposableStack();
  let engine: DockerEngine;
  let shell: Shell;

  beforeAll(async () => {
    engine = opened.use(await DockerEngine.start(opened.use(await Sandbox.create())));
    shell = engine.shell;
    opened.use(await importBaseImages(shell));
  });
  afterEach(() => engine.removeContainers());
  afterAll(() => opened.disposeAsync());

  /** Kills a container's process without telling Docker, which would not restart it after `docker kill`. */
  async function crash(container: string): Promise<void> {
    const inspect = (field: string): string => `docker inspect --format '{{${field}}}' ${container}`;
    const before = await shell.run(inspect(".RestartCount"));
    await shell.run(`kill -KILL "$(${inspect(".State.Pid")})"`);
    await shell.waitUntil(`test "$(${inspect(".RestartCount")})" -gt ${before} && test "$(${inspect(".State.Status")})" = running`);
  }

  test("the image requires a token, reports its health, and keeps its records through a crash, a reboot and a stop", async () => {
    const token = await followBlock(shell, documentedBlock(PAGE, "image"));
    const client = shell.with({ variables: { PICO_TOKEN: token } });
    const stream = await CheckedStream.create(client, "/orders");
    expect(await shell.run("curl --silent --output /dev/null --write-out '%{http_code}' http://127.0.0.1:4437/orders")).toBe("401");
    await shell.waitUntil("docker inspect --format '{{.State.Health.Status}}' pico | grep --line-regexp healthy");

    for (const interrupt of [() => crash("pico"), () => engine.restart()]) {
      await interrupt();
      await shell.waitUntilNodeIsReady();
      await stream.append(client);
      await stream.expectComplete(client);
    }
    expect(await shell.run("docker stop pico > /dev/null && docker inspect --format '{{.State.ExitCode}}' pico")).toBe("0");
  });

  test.each([
    ["MinIO", COMPOSE_UP, ["minio", "pico"]],
    ["MinIO and Postgres", COMPOSE_UP_WITH_POSTGRES, ["minio", "pico", "postgres"]],
  ])("Compose with %s keeps its records through a crash of each service, a reboot and new containers", async (_, up, services) => {
    const compose = up.slice(0, up.indexOf(" up "));
    await shell.run(up);
    await shell.waitUntilNodeIsReady();
    const stream = await CheckedStream.create(shell, "/orders");
    const interruptions = [
      ...services.map((service) => async () => crash(await shell.run(`${compose} ps --quiet ${service}`))),
      () => engine.restart(),
      () => shell.run(`${compose} down\n${up}`),
    ];
    for (const interrupt of interruptions) {
      await interrupt();
      await shell.waitUntilNodeIsReady();
      await stream.append(shell);
      await stream.expectComplete(shell);
    }
    expect((await shell.run(`${compose} ps --services --status running`)).split("\n").sort()).toEqual([...services]);
  });

  test("Compose runs the image in MINIO_IMAGE instead of building one", async () => {
    const image = "registry.example.com/minio:other";
    await shell.run(`docker build --label source=other --tag ${image} deploy/docker/minio`);
    await shell.run(fillIn(COMPOSE_UP, { "docker compose": `MINIO_IMAGE=${image} docker compose` }));
    await shell.waitUntilNodeIsReady();
    await (await CheckedStream.create(shell, "/orders")).expectComplete(shell);
    expect(await shell.run("docker ps --filter label=source=other --format '{{.Image}}'")).toBe(image);
  });
});
