// A seeded source of random test data.

/** The Park-Miller generator, with the multiplier of `minstd_rand`. */
const MULTIPLIER = 48_271;
const MODULUS = 2 ** 31 - 1;

export class Random {
  #state;

  /** @param {number} seed A positive integer. */
  constructor(seed) {
    this.#state = seed % MODULUS || 1;
  }

  /**
   * Returns an integer from 0 to `bound - 1`.
   * @param {number} bound
   */
  below(bound) {
    this.#state = (this.#state * MULTIPLIER) % MODULUS;
    return Math.floor((this.#state / MODULUS) * bound);
  }

  /**
   * @template T
   * @param {T[]} items
   */
  pick(items) {
    return items[this.below(items.length)];
  }

  /**
   * Returns `count` different items.
   * @template T
   * @param {T[]} items
   * @param {number} count
   */
  sample(items, count) {
    const remaining = [...items];
    return Array.from({ length: count }, () => remaining.splice(this.below(remaining.length), 1)[0]);
  }
}
