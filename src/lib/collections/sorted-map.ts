/**
 * The sorted map of the server: a B+ tree (package `sorted-btree`). The package is CommonJS, and a bundle
 * sees its default export one level deeper than a plain run does; required, it is the same in both.
 */
import sortedBtree = require("sorted-btree");
import bulkLoading = require("sorted-btree/extended/bulkLoad");

export const SortedMap = sortedBtree.default;
export type SortedMap<Key, Value> = sortedBtree.default<Key, Value>;

/** A map of keys that come in strictly ascending order, with the value of each: `(keys, values, nodeKeysMax, compare)`. */
export const sortedMapOf = bulkLoading.bulkLoad;
