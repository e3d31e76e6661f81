/**
 * A sorted map backed by a B+ tree (`sorted-btree`). The package is CommonJS, and its default export is nested one level
 * deeper in a bundle than when run from source. `require` gives the same shape in both.
 */
import sortedBtree = require("sorted-btree");
import bulkLoading = require("sorted-btree/extended/bulkLoad");

export const SortedMap = sortedBtree.default;
export type SortedMap<Key, Value> = sortedBtree.default<Key, Value>;

/** Bulk-loads a map from strictly ascending keys and their values: `(keys, values, nodeKeysMax, compare)`. */
export const sortedMapOf = bulkLoading.bulkLoad;
