/**
 * The paths of the steps that try PicoMQ with other people's programs, such as a browser, a framework or a client. Each list has the
 * step's own files, the pages whose examples it runs, and the code that those programs meet. The code below that, such as the engine, is
 * tested by steps that always run.
 */

const HTTP = ["src/api/http", "src/wire"];
const CLIENT = ["src/client", "src/wire", "scripts/build-client.mjs"];
const INSTALLER = "test/e2e/interop/clients/install.ts";
const PACKAGING = ["bin", "compile.sh", "scripts/release", "scripts/manual", "scripts/pack.mjs", "scripts/stage-packages.ts"];

export const PATHS = {
  dashboard: ["test/e2e/browser", "public", "src/node/admin", "src/services/auth", "examples/upload", "scripts/dex.ts", ...HTTP],
  python: ["test/e2e/python", "clients/python", "docs/guides/python*", "examples/python-worker", "src/services/queues", ...HTTP],
  pythonLint: ["test/e2e/python/lint.ts", "clients/python", "*.py", "ruff.toml"],
  durableStreams: ["test/e2e/interop/clients", "test/e2e/interop/differential", "docs/reference/durable-streams*", ...HTTP],
  aiChat: ["test/e2e/ai-chat", "examples/ai-chat", INSTALLER, ...CLIENT],
  aiSdk: ["test/e2e/ai-sdk", "docs/start/ai-responses.md", INSTALLER, ...CLIENT],
  nestjs: ["test/e2e/nestjs", "examples/nestjs", "docs/start/nestjs.md", ...CLIENT],
  cloudflare: ["test/e2e/workers", INSTALLER, ...CLIENT],
  clientInBrowser: ["test/client/run-browser.ts", "test/client/cases", ...HTTP, ...CLIENT],
  kafka: ["test/e2e/kafka", "src/api/kafka", "src/engine/kafka-batch", "src/services/groups", "src/services/transactions", INSTALLER],
  sqs: ["test/e2e/sqs", "src/api/sqs", "docs/guides/sqs.md", INSTALLER],
  emulators: ["test/e2e/cloud-stores", "src/io/storage", "scripts/emulators.ts", "test/support/emulators.ts"],
  openApi: ["test/e2e/openapi", "src/node/admin", "public", ...HTTP],
  proxies: ["test/e2e/proxies", "docs/operate/proxy.md", "deploy/haproxy", ...HTTP],
  outboxDrivers: ["test/e2e/interop/outbox", "docs/*/outbox.md", "src/services/outbox", "src/client/*outbox*", "clients/python/*outbox*"],
  files: ["test/e2e/interop/files", "docs/guides/files.md", "src/services/export", "src/services/values", "src/cli/import", "src/cli/export"],
  tables: ["test/e2e/interop/tables", "docs/guides/tables.md", "docs/guides/finished-jobs.md", "src/services/export", "src/api/http/*iceberg*"],
  npmPackages: ["test/e2e/package", "examples", "src/testing", ...PACKAGING, ...CLIENT],
  wheels: ["test/e2e/release", "clients/python", "docs/start/install.md", "docs/reference/packages.md", ...PACKAGING],
  site: ["site", "docs", "*.md", "scripts/manual", ...CLIENT],
  workflows: [".github", "scripts/check-workflows.sh"],
} as const satisfies Record<string, readonly string[]>;
