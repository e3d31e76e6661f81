/** The jars of Apache Kafka's broker, tools and client. Maven downloads them into `.cache/` on first use (54 MB). */
import { existsSync } from "node:fs";
import { mkdir, mkdtemp, rename, rm } from "node:fs/promises";
import { join } from "node:path";

export const KAFKA_VERSION = "4.4.0";

const CACHE = join(import.meta.dir, "../../../.cache");
const JARS = join(CACHE, `kafka-${KAFKA_VERSION}`);
const DOWNLOAD_TIMEOUT_MS = 600_000;

const POM = `<project>
  <modelVersion>4.0.0</modelVersion><groupId>picomq</groupId><artifactId>kafka-jars</artifactId><version>1</version>
  <dependencies>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka_2.13</artifactId><version>${KAFKA_VERSION}</version></dependency>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka-tools</artifactId><version>${KAFKA_VERSION}</version></dependency>
  </dependencies>
</project>`;

/** Returns the directory of the jars. */
export async function kafkaJars(): Promise<string> {
  if (existsSync(JARS)) return JARS;
  if (Bun.which("mvn") === null) throw new Error("cannot download Kafka: mvn is not on the PATH; install Maven and Java 17 or later");
  await mkdir(CACHE, { recursive: true });
  const staging = await mkdtemp(`${JARS}-partial-`);
  try {
    await Bun.write(join(staging, "pom.xml"), POM);
    const command = ["mvn", "-q", "-B", "dependency:copy-dependencies", "-DoutputDirectory=jars"];
    const maven = Bun.spawn(command, { cwd: staging, stdout: "pipe", stderr: "inherit", timeout: DOWNLOAD_TIMEOUT_MS });
    const output = await maven.stdout.text();
    if ((await maven.exited) !== 0) throw new Error(`cannot download Kafka ${KAFKA_VERSION}:\n${output}`);
    // The directory appears whole, and a concurrent download may have created it first.
    await rename(join(staging, "jars"), JARS).catch((error: unknown) => {
      if (!existsSync(JARS)) throw error;
    });
    return JARS;
  } finally {
    await rm(staging, { recursive: true, force: true });
  }
}
