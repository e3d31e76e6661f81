import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { clientSurface } from "./client.ts";
import type { Surface } from "./facts.ts";
import { helpSurface } from "./help.ts";
import { serverSurfaces } from "./servers.ts";

export const AREAS = ["flags", "output", "http", "openapi", "metrics", "client"] as const;

export type Area = (typeof AREAS)[number];

/** The file with all the facts of the last release in one area. */
export function releasedSurfacePath(area: Area): string {
  return join(import.meta.dir, "../golden/surface", `${area}.json`);
}

/** Observes the whole public surface of a checkout. */
export async function observeSurfaces(checkout: string): Promise<Record<Area, Surface>> {
  const scratch = mkdtempSync(join(tmpdir(), "pico-compatibility-"));
  try {
    const [flags, client] = await Promise.all([helpSurface(checkout), clientSurface(checkout)]);
    return { flags, client, ...(await serverSurfaces(checkout, scratch)) };
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
}
