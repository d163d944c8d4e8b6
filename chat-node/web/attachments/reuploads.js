// Retains the files of unacknowledged messages. If a message waits for so long that the server deletes its files, they
// are uploaded again. No DOM.

export class Reuploads {
  /** @type {Map<string, () => Promise<string>>} The function that uploads a file again, by the file's link. */
  #uploaders = new Map();

  /**
   * @param {string} link
   * @param {() => Promise<string>} upload Resolves to the new link.
   */
  add(link, upload) {
    this.#uploaders.set(link, upload);
  }

  /**
   * Releases the files that none of the messages links to.
   * @param {{ text: string }[]} messages
   */
  retain(messages) {
    for (const link of this.#uploaders.keys()) {
      if (!messages.some(({ text }) => text.includes(link))) this.#uploaders.delete(link);
    }
  }

  /**
   * Returns whether a message has files that can be uploaded again.
   * @param {string} text
   */
  canRenew(text) {
    return [...this.#uploaders.keys()].some((link) => text.includes(link));
  }

  /**
   * Uploads the files of a message again, and returns its text with the new links. The new links cannot be renewed,
   * so a message is not sent again indefinitely.
   * @param {string} text
   */
  async renew(text) {
    let renewed = text;
    for (const [link, upload] of [...this.#uploaders]) {
      if (!text.includes(link)) continue;
      const newLink = await upload();
      renewed = renewed.replaceAll(link, () => newLink);
    }
    return renewed;
  }
}
