// An immutable map that iterates in the order of its keys.

/** Size above which a chunk is split. About the square root of the longest member list that a server sends. */
const MAX_CHUNK_ENTRIES = 128;

/**
 * A persistent B+ tree of two levels: a list of sorted chunks. A change copies the list and one chunk, and shares
 * all other chunks with the original map.
 * @template V
 */
export class SortedMap {
  /** @type {[string, V][][]} No chunk is empty. */
  #chunks = [];
  #size = 0;

  get size() {
    return this.#size;
  }

  /** @param {string} key */
  has(key) {
    return this.#locate(key).isFound;
  }

  /** @param {string} key */
  get(key) {
    const { chunk, entryIndex, isFound } = this.#locate(key);
    return isFound ? chunk[entryIndex][1] : undefined;
  }

  /**
   * Returns a map in which `key` has this value.
   * @param {string} key
   * @param {V} value
   */
  with(key, value) {
    const { chunk, chunkIndex, entryIndex, isFound } = this.#locate(key);
    const changed = chunk.slice();
    changed.splice(entryIndex, isFound ? 1 : 0, [key, value]);
    const half = MAX_CHUNK_ENTRIES / 2;
    const replacements = changed.length > MAX_CHUNK_ENTRIES ? [changed.slice(0, half), changed.slice(half)] : [changed];
    return this.#withChunkReplaced(chunkIndex, replacements, isFound ? this.#size : this.#size + 1);
  }

  /**
   * Returns a map without `key`, which is this map if it does not have the key.
   * @param {string} key
   * @returns {SortedMap<V>}
   */
  without(key) {
    const { chunk, chunkIndex, entryIndex, isFound } = this.#locate(key);
    if (!isFound) return this;
    const changed = chunk.slice();
    changed.splice(entryIndex, 1);
    return this.#withChunkReplaced(chunkIndex, changed.length > 0 ? [changed] : [], this.#size - 1);
  }

  /**
   * Returns a map of the entries that satisfy `shouldKeep`.
   * @param {(value: V, key: string) => boolean} shouldKeep
   * @returns {SortedMap<V>}
   */
  filter(shouldKeep) {
    const chunks = this.#chunks.map((chunk) => chunk.filter(([key, value]) => shouldKeep(value, key)));
    const map = new SortedMap();
    map.#chunks = chunks.filter((chunk) => chunk.length > 0);
    map.#size = chunks.reduce((sum, chunk) => sum + chunk.length, 0);
    return map;
  }

  *values() {
    for (const chunk of this.#chunks) for (const entry of chunk) yield entry[1];
  }

  /**
   * Finds the position of `key`, or the position at which it would be inserted.
   * @param {string} key
   */
  #locate(key) {
    const chunks = this.#chunks;
    // A key that follows all other keys belongs to the last chunk.
    const chunkIndex = partitionPoint(chunks.length - 1, (index) => chunks[index][chunks[index].length - 1][0] < key);
    const chunk = chunks[chunkIndex] ?? [];
    const entryIndex = partitionPoint(chunk.length, (index) => chunk[index][0] < key);
    return { chunk, chunkIndex, entryIndex, isFound: chunk[entryIndex]?.[0] === key };
  }

  /**
   * @param {number} chunkIndex
   * @param {[string, V][][]} replacements
   * @param {number} size The size of the resulting map.
   * @returns {SortedMap<V>}
   */
  #withChunkReplaced(chunkIndex, replacements, size) {
    const map = new SortedMap();
    map.#chunks = this.#chunks.slice();
    map.#chunks.splice(chunkIndex, 1, ...replacements);
    map.#size = size;
    return map;
  }
}

/**
 * Returns the first index below `length` for which `isBefore` is false, by binary search. Returns `length` if there
 * is no such index, and 0 if `length` is negative.
 * @param {number} length
 * @param {(index: number) => boolean} isBefore
 */
function partitionPoint(length, isBefore) {
  let low = 0;
  let high = length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (isBefore(middle)) low = middle + 1;
    else high = middle;
  }
  return low;
}
