import { expect, test } from "bun:test";
import { join } from "node:path";
import type { Settings } from "../../src/config/settings.ts";
import { formatToken, generateToken } from "../../src/lib/auth/token-format.ts";
import { MIB } from "../../src/lib/limits.ts";
import { SeededRandom } from "../support/seeded-random.ts";
import { makeTemporaryFolder } from "../support/temporary-folder.ts";
import { readShipped, run } from "./deploy-files.ts";
import { IMAGE_VARIABLES, imageInstruction, settingsOf, stopSecondsMax, type Variables } from "./launch.ts";

interface Container {
  readonly command: readonly string[];
  readonly args: readonly string[];
  readonly env: readonly { name: string; value?: string; valueFrom?: { fieldRef: { fieldPath: string } } }[];
  readonly ports: readonly { name: string; containerPort: number }[];
  readonly resources: { requests: { memory: string } };
  readonly volumeMounts: readonly { mountPath: string }[];
}

interface Pod {
  readonly terminationGracePeriodSeconds: number;
  readonly securityContext: { runAsUser: number; runAsGroup: number };
  readonly containers: readonly [Container];
}

const POD_FIELDS: Variables = { "status.podIP": "10.1.2.3", "metadata.namespace": "pico" };
const STORAGE_SECRET: Variables = { PICO_META_URL: "postgres://pico:secret@db/picomq", PICO_STORAGE: "s3://picomq" };
const TOKEN = generateToken("root", new SeededRandom(1));

/** Returns the pod of the Deployment, which is the file's first document. */
function readPod(file: string): Pod {
  const [first = ""] = readShipped(`deploy/kubernetes/${file}`).split("\n---\n");
  return (Bun.YAML.parse(first) as { spec: { template: { spec: Pod } } }).spec.template.spec;
}

const pod = readPod("pico.yaml");
const [container] = pod.containers;
const [tlsPatch] = readPod("tls.yaml").containers;

/** Builds the environment as the kubelet does: `$(NAME)` refers to an earlier variable. */
function environmentOf(entries: Container["env"]): Variables {
  const variables = { ...IMAGE_VARIABLES, ...STORAGE_SECRET };
  for (const { name, value, valueFrom } of entries) {
    const expanded = value?.replaceAll(/\$\((\w+)\)/g, (reference, earlier) => variables[earlier] ?? reference);
    variables[name] = expanded ?? POD_FIELDS[valueFrom?.fieldRef.fieldPath ?? ""] ?? "";
  }
  return variables;
}

/** Replaces the mount of the bootstrap token with a temporary directory. */
async function readSettings(words: readonly string[], environment: Variables): Promise<Settings> {
  await using secret = await makeTemporaryFolder();
  await Bun.write(join(secret.path, "token"), `${formatToken(TOKEN)}\n`);
  const mounted = words.map((word) => word.replace(`=${container.volumeMounts[0]?.mountPath}/`, `=${secret.path}/`));
  return await settingsOf(mounted, environment);
}

test("a pod chooses its id, requires tokens, advertises its own address and forwards requests", async () => {
  const settings = await readSettings(container.args, environmentOf(container.env));
  expect(settings).toMatchObject({
    isNodeIdAutomatic: true,
    routing: "proxy",
    auth: { isRequired: true, bootstrapToken: TOKEN },
    pico: { advertisedUrl: "http://10.1.2.3:4437" },
    durableStreams: { advertisedUrl: "http://10.1.2.3:4438" },
    kafka: { advertised: { host: "10.1.2.3", port: 9092 } },
  });
  expect(Object.fromEntries(container.ports.map(({ name, containerPort }) => [name, containerPort]))).toEqual({
    kafka: settings.kafka?.listen.port,
    pico: settings.pico?.listen.port,
    "durable-streams": settings.durableStreams?.listen.port,
    admin: settings.admin?.listen.port,
  });
});

test("a pod runs as the image's user, with time for a graceful stop and memory for its caches and backlog", async () => {
  const settings = await readSettings(container.args, environmentOf(container.env));
  expect(`${pod.securityContext.runAsUser}:${pod.securityContext.runAsGroup}`).toBe(imageInstruction("USER"));
  expect(pod.terminationGracePeriodSeconds).toBeGreaterThan(stopSecondsMax(settings));
  const requestedBytes = Number(container.resources.requests.memory.replace(/Gi$/, "")) * 1024 * MIB;
  expect(requestedBytes).toBeGreaterThan(settings.logCacheBytes + settings.blockCacheBytes + settings.wal.parameters.backlogBytesMax);
});

test("with the TLS patch, a pod reads the mounted certificate and advertises its DNS name", async () => {
  const environment = environmentOf([...container.env, ...tlsPatch.env]);
  const printArguments = tlsPatch.command.map((word) => word.replace("exec pico", "printf '%s\\n'"));
  const { output } = await run([...printArguments, ...container.args], { ...environment, PATH: process.env.PATH });
  const directory = tlsPatch.volumeMounts[0]?.mountPath;
  expect(await readSettings(output.trim().split("\n"), environment)).toMatchObject({
    isNodeIdAutomatic: true,
    tls: {
      certificate: { cert: { path: `${directory}/tls.crt` }, key: { path: `${directory}/tls.key` } },
      ca: { path: `${directory}/ca.crt` },
    },
    pico: { advertisedUrl: "https://10-1-2-3.pico.pod.cluster.local:4437" },
    durableStreams: { advertisedUrl: "https://10-1-2-3.pico.pod.cluster.local:4438" },
  });
}, 60_000);
