/** Compares the payloads of one stream or topic with the records that refer to them. */

import { type ClaimCheck, pathOfClaimCheck } from "../../domain/claim-check.ts";
import { hashChunks, readChunks } from "../../io/storage/chunks.ts";
import type { ObjectStore } from "../../io/storage/object-store.ts";
import { isPicoError } from "../../lib/errors.ts";
import { payloadsPrefix } from "../../metadata/state/payload-key.ts";
import type { ScrubReport } from "./report.ts";

export interface PayloadVerificationDeps {
  readonly clusterId: string;
  readonly store: Pick<ObjectStore, "size" | "read">;
  /** Yields the references that are needed now. */
  readonly references: () => AsyncIterable<ClaimCheck>;
}

type Finding = (report: ScrubReport) => void;

/** Adds to the report only once it has read everything, so it can be repeated after an error. */
export async function verifyPayloads({ clusterId, store, references }: PayloadVerificationDeps, report: ScrubReport): Promise<void> {
  const keyOf = (claim: ClaimCheck): string => payloadsPrefix(clusterId) + pathOfClaimCheck(claim);
  const suspects = new Set<string>();
  const verified = { count: 0, bytes: 0 };
  const inspect = async (claim: ClaimCheck): Promise<Finding | null> => {
    const finding = await findProblem(store, keyOf(claim), claim);
    if (finding !== null) return finding;
    verified.count += 1;
    verified.bytes += claim.size;
    return null;
  };
  for await (const claim of references()) if ((await inspect(claim)) !== null) suspects.add(keyOf(claim));
  // The record may have been trimmed and its payload swept in the meantime, or the bytes corrupted in transit.
  const findings: (Finding | null)[] = [];
  if (suspects.size > 0) {
    for await (const claim of references()) if (suspects.delete(keyOf(claim))) findings.push(await inspect(claim));
  }
  for (const finding of findings) finding?.(report);
  report.verifiedCount += verified.count;
  report.verifiedBytes += verified.bytes;
}

async function findProblem(store: PayloadVerificationDeps["store"], key: string, { size, sha256 }: ClaimCheck): Promise<Finding | null> {
  const missing: Finding = (report) => report.missing.add({ key, sizeBytes: size });
  const foundBytes = await store.size(key);
  if (foundBytes === null) return missing;
  if (foundBytes !== size) return (report) => report.wrongSize.add({ key, expectedBytes: size, foundBytes });
  try {
    const found = await hashChunks(readChunks(store, key, { start: 0, end: size }));
    return found === sha256 ? null : (report) => report.damaged.add({ key, what: `the payload has SHA-256 ${found}, not ${sha256}` });
  } catch (error) {
    if (isPicoError(error, "storage_failed") && (await store.size(key)) === null) return missing;
    throw error;
  }
}
