/**
 * Regenerates the bytes that Kafka's Java client writes for every offered message version and each codec. Needs a JDK and Maven.
 *
 *   bun scripts/kafka/generate-golden.ts
 */
import { join } from "node:path";
import { API_NAMES, APIS } from "../../src/api/kafka/wire/apis.ts";
import { runJava } from "../../test/api/kafka/support/java.ts";

const messages = [
  ...API_NAMES.flatMap((api) => ["Request", "Response"].map((kind) => `${api}${kind}:${APIS[api].minVersion}:${APIS[api].maxVersion}`)),
  "ConsumerProtocolSubscription:0:3",
  "ConsumerProtocolAssignment:0:3",
];
const { exitCode, stdout, stderr } = await runJava(join(import.meta.dir, "GoldenBytes.java"), messages);
if (exitCode !== 0) throw new Error(`the generator failed:\n${stderr}`);
await Bun.write(join(import.meta.dir, "../../test/api/kafka/golden/java-client.json.zst"), Bun.zstdCompressSync(stdout, { level: 19 }));
