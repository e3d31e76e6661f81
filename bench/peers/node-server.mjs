/**
 * Starts the npm peer with its file storage, which syncs each append before acknowledging it.
 *
 *   node node-server.mjs PACKAGE_DIRECTORY DATA_DIRECTORY PORT
 */
import { createRequire } from "node:module";
import { join } from "node:path";

const [packageDirectory, dataDir, port] = process.argv.slice(2);
const { DurableStreamTestServer } = createRequire(join(packageDirectory, "package.json"))(packageDirectory);
const server = new DurableStreamTestServer({ host: "127.0.0.1", port: Number(port), dataDir });
await server.start();

for (const signal of ["SIGTERM", "SIGINT"]) {
  process.on(signal, () => {
    server.stop().finally(() => process.exit(0));
  });
}
