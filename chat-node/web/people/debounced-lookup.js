// Runs the lookups of one input field when the user pauses. At most one is in flight, and only the latest waits for it.

const DEBOUNCE_MS = 200;

export class DebouncedLookup {
  #timer = 0;
  /** @type {Promise<unknown>} */
  #inFlight = Promise.resolve();

  /** @param {() => Promise<unknown>} lookUp */
  schedule(lookUp) {
    clearTimeout(this.#timer);
    const timer = setTimeout(async () => {
      await this.#inFlight;
      if (timer === this.#timer) this.#inFlight = lookUp();
    }, DEBOUNCE_MS);
    this.#timer = timer;
  }
}
