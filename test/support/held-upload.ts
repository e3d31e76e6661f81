/** Blocks the creation of data objects in a store until released. Other calls pass through. */
import type { ObjectStore } from "../../src/io/storage/object-store.ts";

export interface HeldUpload {
  /** Resolves when the first create of a data object begins. */
  readonly begun: Promise<void>;
  /** Releases the blocked creates and lets all later ones through. */
  letGo(): void;
}

export function holdUpload(store: Pick<ObjectStore, "create">): HeldUpload {
  const begun = Promise.withResolvers<void>();
  const gate = Promise.withResolvers<void>();
  const create = store.create.bind(store);
  store.create = async (key, bytes) => {
    if (key.includes("/data/")) {
      begun.resolve();
      await gate.promise;
    }
    return create(key, bytes);
  };
  return { begun: begun.promise, letGo: gate.resolve };
}
