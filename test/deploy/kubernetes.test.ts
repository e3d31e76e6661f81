import { expect, test } from "bun:test";
import { join } from "node:path";
import { formatToken, generateToken } from "../../src/domain/auth/token-format.ts";
import { MIB } from "../../src/lib/units.ts";
import { assertReplaceable } from "../../src/node/config/node-id.ts";
import type { Settings } from "../../src/node/config/settings.ts";
import { SeededRandom } from "../support/seeded-random.ts";
import { makeTemporaryFolder } from "../support/temporary-folder.ts";
import { readShipped, run } from "./deploy-files.ts";
import { IMAGE_VARIABLES, imageInstruction, settingsOf, stopSecondsMax, type Variables, variablesFrom } from "./launch.ts";
import { expectGenerationPerRun } from "./nightly-backup.ts";

interface Container {
  readonly image: string;
  readonly envFrom: readonly object[];
  readonly securityContext: object;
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
  readonly volumes: readonly object[];
  readonly containers: readonly [Container];
}

interface Resource {
  readonly kind: string;
  readonly metadata: { name: string };
}

interface StatefulSet extends Resource {
  readonly spec: { template: { metadata: { labels: Variables }; spec: Pod } };
}

interface CronJob extends Resource {
  readonly spec: { concurrencyPolicy: string; jobTemplate: Pick<StatefulSet, "spec"> };
}

const POD_FIELDS: Variables = {
  "status.podIP": "10.1.2.3",
  "metadata.namespace": "pico",
  "metadata.name": "pico-2",
  "metadata.labels['apps.kubernetes.io/pod-index']": "2",
  "metadata.labels['topology.kubernetes.io/zone']": "eu-west-1b",
};
const STORAGE_SECRET: Variables = { PICO_META_URL: "postgres://pico:secret@db/picomq", PICO_STORAGE: "s3://picomq" };
const KAFKA_ADDRESS = { host: "pico-2.pico-nodes.pico.svc", port: 9092 };
const TOKEN = generateToken("root", new SeededRandom(1));

function readResources(file: string): [StatefulSet, ...Resource[]] {
  const documents = readShipped(`deploy/kubernetes/${file}`).split("\n---\n");
  return documents.map((text) => Bun.YAML.parse(text)) as [StatefulSet, ...Resource[]];
}

const readPod = (file: string): Pod => readResources(file)[0].spec.template.spec;
const pod = readPod("pico.yaml");
const [container] = pod.containers;
const [tlsPatch] = readPod("tls.yaml").containers;
const cronJob = Bun.YAML.parse(readShipped("deploy/kubernetes/backup.yaml")) as CronJob;
const backupPod = cronJob.spec.jobTemplate.spec.template;

/** Builds the environment as the kubelet does: `$(NAME)` refers to an earlier variable. */
function environmentOf(entries: Container["env"], podFields = POD_FIELDS): Variables {
  const variables = { ...IMAGE_VARIABLES, ...STORAGE_SECRET };
  for (const { name, value, valueFrom } of entries) {
    const expanded = value?.replaceAll(/\$\((\w+)\)/g, (reference, earlier) => variables[earlier] ?? reference);
    variables[name] = expanded ?? podFields[valueFrom?.fieldRef.fieldPath ?? ""] ?? "";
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

test("a pod has a fixed id and Kafka address, requires tokens, advertises its own address to nodes and forwards requests", async () => {
  const settings = await readSettings(container.args, environmentOf(container.env));
  expect(settings).toMatchObject({
    nodeId: 2,
    routing: "proxy",
    auth: { isRequired: true, bootstrapToken: TOKEN },
    pico: { advertisedUrl: "http://10.1.2.3:4437" },
    durableStreams: { advertisedUrl: "http://10.1.2.3:4438" },
    kafka: { advertised: KAFKA_ADDRESS },
  });
  // Pods have no disks.
  expect(() => assertReplaceable(settings, "the manifest")).not.toThrow();
  expect(Object.fromEntries(container.ports.map(({ name, containerPort }) => [name, containerPort]))).toEqual({
    kafka: settings.kafka?.listen.port,
    pico: settings.pico?.listen.port,
    "durable-streams": settings.durableStreams?.listen.port,
    admin: settings.admin?.listen.port,
  });
});

test("the manifest keeps its three nodes if it is applied without the kustomization", () => {
  expect(readResources("pico.yaml")[0]).toMatchObject({ spec: { replicas: 3 } });
});

test("a headless Service gives each pod the name that it advertises to Kafka clients, whether or not it is ready", () => {
  const [nodes, ...others] = readResources("pico.yaml");
  expect(nodes).toMatchObject({ kind: "StatefulSet", spec: { serviceName: "pico-nodes", ordinals: { start: 1 } } });
  expect(others.find(({ metadata }) => metadata.name === "pico-nodes")).toMatchObject({
    kind: "Service",
    spec: { clusterIP: "None", publishNotReadyAddresses: true, selector: nodes.spec.template.metadata.labels },
  });
  expect(readResources("tls.yaml")).toMatchObject([{ kind: nodes.kind, metadata: { name: nodes.metadata.name } }]);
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
    nodeId: 2,
    kafka: { advertised: KAFKA_ADDRESS },
    tls: {
      certificate: { cert: { path: `${directory}/tls.crt` }, key: { path: `${directory}/tls.key` } },
      ca: { path: `${directory}/ca.crt` },
    },
    pico: { advertisedUrl: "https://10-1-2-3.pico.pod.cluster.local:4437" },
    durableStreams: { advertisedUrl: "https://10-1-2-3.pico.pod.cluster.local:4438" },
  });
}, 180_000);

test("with the IPv6 patch, a pod listens on the address that it advertises, which the TLS patch turns into a DNS name", async () => {
  const entries = [...container.env, ...readPod("ipv6.yaml").containers[0].env];
  const environment = environmentOf(entries, { ...POD_FIELDS, "status.podIP": "2001:db8::7" });
  expect(await readSettings(container.args, environment)).toMatchObject({
    pico: { listen: { host: "::", port: 4437 }, advertisedUrl: "http://[2001:db8::7]:4437" },
    durableStreams: { listen: { host: "::", port: 4438 }, advertisedUrl: "http://[2001:db8::7]:4438" },
    kafka: { listen: { host: "::", port: 9092 } },
    admin: { listen: { host: "::", port: 9090 } },
  });
  const printArguments = tlsPatch.command.map((word) => word.replace("exec pico", "echo"));
  const { output } = await run(printArguments, { ...environment, PATH: process.env.PATH });
  expect(output).toContain("--http-address=https://2001-db8--7.pico.pod.cluster.local:4437");
}, 180_000);

test("a pod knows its zone, and has its WAL in Postgres only with the guide's storage.env", async () => {
  const environment = environmentOf(container.env);
  expect(await readSettings(container.args, environment)).toMatchObject({ zone: "eu-west-1b", wal: { kind: "bucket" } });
  const documented = variablesFrom(readShipped("docs/operate/kubernetes.md").match(/(?<=^ {3})PICO_\w+=.*/gm) ?? []);
  expect((await readSettings(container.args, { ...environment, ...documented })).wal.kind).toBe("postgres");
});

test("the nodes and the backup mount the authority of Postgres where the guide's URL expects it", async () => {
  const documented = variablesFrom(readShipped("docs/operate/kubernetes.md").match(/^PICO_META_URL=.*/gm) ?? []);
  const { metadata } = await readSettings(container.args, { ...environmentOf(container.env), ...documented });
  expect(metadata).toMatchObject({ config: { tls: { mode: "verify-full", rootCertificatePath: "/etc/pico/postgres/ca.crt" } } });
  for (const { containers, volumes } of [pod, backupPod.spec]) {
    expect(containers[0].volumeMounts).toContainEqual({ name: "postgres-ca", mountPath: "/etc/pico/postgres", readOnly: true });
    expect(volumes).toContainEqual({ name: "postgres-ca", configMap: { name: "pico-postgres-ca", optional: true } });
  }
});

test("one backup runs at a time, with the nodes' image, storage and confinement, and is not taken for a node", () => {
  const { image, envFrom, securityContext } = container;
  expect(cronJob.spec.concurrencyPolicy).toBe("Forbid");
  expect(backupPod.spec.containers).toMatchObject([{ image, envFrom, securityContext, env: [{ name: "BACKUP_TO" }] }]);
  expect(pod.securityContext).toMatchObject(backupPod.spec.securityContext);
  expect(backupPod.metadata.labels).not.toMatchObject(readResources("pico.yaml")[0].spec.template.metadata.labels);
});

test("each run of the CronJob's command adds a generation", async () => {
  await expectGenerationPerRun(backupPod.spec.containers[0].args, /\$\(BACKUP_TO\)/, IMAGE_VARIABLES);
}, 120_000);
