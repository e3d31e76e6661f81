/**
 * The paths of the steps that try PicoMQ with other people's programs, such as a browser, a framework or a client. Each list has the
 * step's own files, the pages whose examples it runs, and the code that those programs meet. The test helpers and
 * scripts that its files import count too. The code below that, such as the engine, is
 * tested by steps that always run.
 */

const HTTP = ["src/api/http", "src/wire"];
const CLIENT = ["src/client", "src/wire", "src/lib", "src/domain", "src/engine/records", "scripts/build-client.mjs"];
const GUIDES = ["docs/guides", "docs/start"];
const PACKAGING = [
  "bin",
  "src/cli/main.ts",
  "src/io/entry-points.ts",
  "compile.sh",
  "scripts/release",
  "scripts/manual",
  "scripts/pack.mjs",
  "scripts/stage-packages.ts",
];

export const PATHS = {
  dashboard: ["test/e2e/browser", "public", "src/node/admin", "src/services/auth", "examples", ...GUIDES, ...HTTP, ...CLIENT],
  python: ["test/e2e/python", "clients/python", "examples/python-worker", "docs/operate/tls.md", "src/services/queues", ...GUIDES, ...HTTP],
  durableStreams: ["test/e2e/interop/clients", "test/e2e/interop/differential", "docs/reference/durable-streams*", ...HTTP],
  aiChat: ["test/e2e/ai-chat", "examples/ai-chat", ...CLIENT],
  aiSdk: ["test/e2e/ai-sdk", "docs/start/ai-responses.md", ...CLIENT],
  nestjs: ["test/e2e/nestjs", "examples/nestjs", "docs/start/nestjs.md", ...CLIENT],
  cloudflare: ["test/e2e/workers", ...CLIENT],
  clientInBrowser: ["test/client/run-browser.ts", "test/client/cases", ...HTTP, ...CLIENT],
  kafka: ["test/e2e/kafka", "src/api/kafka", "src/engine/kafka-batch", "src/services/groups", "src/services/transactions"],
  sqs: ["test/e2e/sqs", "src/api/sqs", "src/services/auth/sqs-keys.ts", "src/services/queues", "docs/guides/sqs.md"],
  emulators: ["test/e2e/cloud-stores", "src/io/storage"],
  openApi: ["test/e2e/openapi", "src/node/admin", "public", ...HTTP],
  proxies: ["test/e2e/proxies", "docs/operate/proxy.md", "deploy/haproxy", ...HTTP],
  outboxDrivers: [
    "test/e2e/interop/outbox",
    "docs/*/outbox.md",
    "src/services/outbox",
    "src/io/sql/outbox",
    "src/client/*outbox*",
    "clients/python/*outbox*",
  ],
  files: [
    "test/e2e/interop/files",
    "docs/guides/files.md",
    "src/services/export",
    "src/services/values",
    "src/cli/import",
    "src/cli/export",
  ],
  tables: [
    "test/e2e/interop/tables",
    "docs/guides/tables.md",
    "docs/guides/finished-jobs.md",
    "docs/guides/typed-columns.md",
    "src/services/values",
    "src/services/export",
    "src/api/http/*iceberg*",
  ],
  npmPackages: ["test/e2e/package", "examples", "src/testing", ...PACKAGING, ...CLIENT],
  wheels: ["test/e2e/release", "clients/python", "docs/start/install.md", "docs/reference/packages.md", ...PACKAGING],
  site: ["site", "docs", "*.md", "scripts/manual", ...CLIENT],
  workflows: [".github", "scripts/check-workflows.sh"],
} as const satisfies Record<string, readonly string[]>;
