/** The jars of Apache Kafka's broker, tools and client. Maven downloads them into `.cache/` on first use (54 MB). */
import { existsSync } from "node:fs";
import { mkdir, mkdtemp, rename, rm } from "node:fs/promises";
import { homedir } from "node:os";
import { join } from "node:path";

export const KAFKA_VERSION = "4.4.0";
/** Without it, Kafka's programs log nothing. */
export const LOGGER = "org.slf4j:slf4j-simple:1.7.36";

const CACHE = join(import.meta.dir, "../../../../.cache");
const DOWNLOAD_TIMEOUT_MS = 600_000;
const NO_TRANSITIVE_DEPENDENCIES = "<exclusions><exclusion><groupId>*</groupId><artifactId>*</artifactId></exclusion></exclusions>";
/** If Central or its mirror fails, Maven would otherwise try any repository that a dependency's POM names. */
const ONLY_CENTRAL = `<settings><mirrors><mirror>
  <id>only-central</id><mirrorOf>*,!central</mirrorOf><url>file:///dev/null</url><blocked>true</blocked>
</mirror></mirrors></settings>`;

/** What the client and the topic, console and group tools load. */
const CLIENT_ARTIFACTS = [
  ...["clients", "tools", "tools-api", "server-common", "storage"].map((name) => `org.apache.kafka:kafka-${name}:${KAFKA_VERSION}`),
  "at.yawk.lz4:lz4-java:1.11.2",
  "com.fasterxml.jackson.core:jackson-annotations:2.21",
  "com.fasterxml.jackson.core:jackson-core:2.21.7",
  "com.fasterxml.jackson.core:jackson-databind:2.21.7",
  "com.fasterxml.jackson.dataformat:jackson-dataformat-csv:2.21.7",
  "com.github.luben:zstd-jni:1.5.7-17",
  "com.google.re2j:re2j:1.8",
  "net.sf.jopt-simple:jopt-simple:5.0.4",
  "org.slf4j:slf4j-api:1.7.36",
  "org.xerial.snappy:snappy-java:1.1.10.7",
];

/** Returns the directory of all the jars. */
export function kafkaJars(): Promise<string> {
  const dependencies = ["kafka_2.13", "kafka-tools"].map((name) => dependencyOn(`org.apache.kafka:${name}:${KAFKA_VERSION}`));
  return download(join(CACHE, `kafka-${KAFKA_VERSION}`), dependencies);
}

/** Returns a directory without the broker's jars, which takes much less time to download. */
export function kafkaClientJars(): Promise<string> {
  const dependencies = CLIENT_ARTIFACTS.map((artifact) => dependencyOn(artifact, NO_TRANSITIVE_DEPENDENCIES));
  return download(join(CACHE, `kafka-clients-${Bun.hash(CLIENT_ARTIFACTS.join()).toString(36)}`), dependencies);
}

/** Returns a directory with these artifacts and, unless they come `alone`, their dependencies. */
export function jarsOf(name: string, artifacts: readonly string[], { alone = false } = {}): Promise<string> {
  const dependencies = artifacts.map((artifact) => dependencyOn(artifact, alone ? NO_TRANSITIVE_DEPENDENCIES : ""));
  return download(join(CACHE, `${name}-${Bun.hash(artifacts.join()).toString(36)}`), dependencies);
}

function dependencyOn(artifact: string, extra = ""): string {
  const [group, name, version] = artifact.split(":");
  return `<dependency><groupId>${group}</groupId><artifactId>${name}</artifactId><version>${version}</version>${extra}</dependency>`;
}

async function download(directory: string, dependencies: readonly string[]): Promise<string> {
  const pom = `<project>
    <modelVersion>4.0.0</modelVersion><groupId>picomq</groupId><artifactId>kafka-jars</artifactId><version>1</version>
    <dependencies>${dependencies.join("")}</dependencies>
  </project>`;
  if (existsSync(directory)) return directory;
  if (Bun.which("mvn") === null) throw new Error("cannot download Kafka: mvn is not on the PATH; install Maven and Java 17 or later");
  await mkdir(CACHE, { recursive: true });
  const staging = await mkdtemp(`${directory}-partial-`);
  try {
    await Bun.write(join(staging, "pom.xml"), pom);
    await Bun.write(join(staging, "settings.xml"), ONLY_CENTRAL);
    // Maven merges only two files of settings, and the user's own must still apply.
    const settingsFlag = existsSync(join(homedir(), ".m2/settings.xml")) ? "--global-settings" : "--settings";
    const command = ["mvn", "-q", "-B", settingsFlag, "settings.xml", "dependency:copy-dependencies", "-DoutputDirectory=jars"];
    const env = { ...process.env, MAVEN_OPTS: `${process.env.MAVEN_OPTS ?? ""} -XX:TieredStopAtLevel=1 -XX:+UseSerialGC` };
    const maven = Bun.spawn(command, { cwd: staging, env, stdout: "pipe", stderr: "inherit", timeout: DOWNLOAD_TIMEOUT_MS });
    const output = await maven.stdout.text();
    if ((await maven.exited) !== 0) throw new Error(`cannot download the jars for ${directory}:\n${output}`);
    // The directory appears whole, and a concurrent download may have created it first.
    await rename(join(staging, "jars"), directory).catch((error: unknown) => {
      if (!existsSync(directory)) throw error;
    });
    return directory;
  } finally {
    await rm(staging, { recursive: true, force: true });
  }
}
