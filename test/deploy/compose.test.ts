import { expect, test } from "bun:test";
import { MINIO_MODULE } from "../../scripts/minio.ts";
import { readShipped } from "./deploy-files.ts";
import { settingsOf } from "./launch.ts";

interface Service {
  readonly image?: string;
  readonly build?: string;
  readonly restart?: string;
  readonly command?: string;
  readonly ports?: readonly string[];
  readonly environment: Readonly<Record<string, string>>;
}

type Services = Record<"minio" | "postgres" | "pico", Service>;

function servicesOf(path: string): Services {
  return (Bun.YAML.parse(readShipped(path)) as { services: Services }).services;
}

test("compose.yaml builds the version of MinIO that the tests and the docs use, unless a variable names an image", () => {
  const { image, build } = servicesOf("compose.yaml").minio;
  expect(image).toMatch(/^\$\{MINIO_IMAGE:-\}$/);
  for (const path of [`${build}/Dockerfile`, "docs/operate/object-storage.md"]) {
    expect([...(readShipped(path).match(/github\.com\/minio\/minio@\S+/g) ?? [])]).toEqual([MINIO_MODULE]);
  }
});

test("every service comes back after a crash or a reboot", () => {
  const services = { ...servicesOf("deploy/docker/postgres.yaml"), ...servicesOf("compose.yaml") };
  const notRestarted = Object.entries(services).filter(([, { restart }]) => restart !== "unless-stopped");
  expect(notRestarted.map(([name]) => name)).toEqual([]);
});

test("compose.yaml signs payload URLs for the address at which it publishes MinIO", () => {
  const { minio, pico } = servicesOf("compose.yaml");
  const [, endpoint = ""] = /--payload-endpoint (\S+)/.exec(pico.command ?? "") ?? [];
  const internal = new URL(pico.environment.AWS_ENDPOINT_URL ?? "");
  expect(minio.ports).toEqual([`${new URL(endpoint).host}:${internal.port}`]);
});

test("postgres.yaml puts the node's WAL in the database that it starts", async () => {
  const { postgres, pico } = servicesOf("deploy/docker/postgres.yaml");
  const words = servicesOf("compose.yaml").pico.command?.trim().split(/\s+/).slice(1) ?? [];
  const { POSTGRES_USER: user, POSTGRES_PASSWORD: password, POSTGRES_DB: database } = postgres.environment;
  expect((await settingsOf(words, pico.environment)).wal).toMatchObject({
    config: { hosts: [{ host: "postgres" }], user, password, database },
  });
});
