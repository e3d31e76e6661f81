/** Finds the data files that a query of a table would read. */
import { decodeManifest } from "../../src/services/export/iceberg/manifest.ts";
import { decodeManifestList } from "../../src/services/export/iceberg/manifest-list.ts";
import { decodeTableMetadata } from "../../src/services/export/iceberg/table-metadata.ts";

/** Returns undefined for a file that has been deleted. What only that file names is left out, because no query can reach it. */
export type ReadUrl = (url: string) => Uint8Array | undefined;

export function filesOfAnySnapshot(metadataFiles: readonly Uint8Array[], read: ReadUrl): string[] {
  const snapshots = metadataFiles.flatMap((bytes) => decodeTableMetadata(bytes, "metadata").snapshots);
  const listUrls = new Set(snapshots.map((snapshot) => snapshot["manifest-list"]));
  return [...new Set([...listUrls].flatMap((listUrl) => filesOfList(listUrl, read)))];
}

export function filesOfCurrentSnapshot(metadataFile: Uint8Array, read: ReadUrl): string[] {
  const current = decodeTableMetadata(metadataFile, "metadata").snapshots.at(-1);
  return current === undefined ? [] : filesOfList(current["manifest-list"], read);
}

function filesOfList(listUrl: string, read: ReadUrl): string[] {
  const list = read(listUrl);
  return (list === undefined ? [] : decodeManifestList(list, listUrl)).flatMap(({ url }) => {
    const manifest = read(url);
    const entries = manifest === undefined ? [] : decodeManifest(manifest, url);
    return entries.filter(({ status, file }) => status !== "deleted" && read(file.url) !== undefined).map(({ file }) => file.url);
  });
}
