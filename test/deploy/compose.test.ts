import { expect, test } from "bun:test";
import { readShipped } from "./deploy-files.ts";
import { settingsOf } from "./launch.ts";

interface Service {
  readonly command?: string;
  readonly ports?: readonly string[];
  readonly environment: Readonly<Record<string, string>>;
}

test("compose.yaml signs payload URLs for the address at which it publishes MinIO", () => {
  const { minio, pico } = (Bun.YAML.parse(readShipped("compose.yaml")) as { services: Record<"minio" | "pico", Service> }).services;
  const [, endpoint = ""] = /--payload-endpoint (\S+)/.exec(pico.command ?? "") ?? [];
  const internal = new URL(pico.environment.AWS_ENDPOINT_URL ?? "");
  expect(minio.ports).toEqual([`${new URL(endpoint).host}:${internal.port}`]);
});

test("postgres.yaml puts the node's WAL in the database that it starts", async () => {
  const servicesOf = (path: string) => (Bun.YAML.parse(readShipped(path)) as { services: Record<"postgres" | "pico", Service> }).services;
  const { postgres, pico } = servicesOf("deploy/docker/postgres.yaml");
  const words = servicesOf("compose.yaml").pico.command?.trim().split(/\s+/).slice(1) ?? [];
  const { POSTGRES_USER: user, POSTGRES_PASSWORD: password, POSTGRES_DB: database } = postgres.environment;
  expect((await settingsOf(words, pico.environment)).wal).toMatchObject({
    config: { hosts: [{ host: "postgres" }], user, password, database },
  });
});
