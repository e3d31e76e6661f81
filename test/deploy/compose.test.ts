import { expect, test } from "bun:test";
import { readShipped } from "./deploy-files.ts";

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
