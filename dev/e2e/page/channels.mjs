// Scenario helpers that create and moderate channels through the page.

/** Fills in the dialog that creates a private channel, without submitting it. */
export async function describePrivateChannel({ page }, name) {
  await page.click('#open-browse');
  await page.write('#browse-query', name);
  await page.click('#browse-private');
}

/** Opens a member’s menu, and presses the button with this text. */
export async function moderate(person, nick, text) {
  await person.page.click(`.person[data-nick="${nick}"]`);
  await pressInMenu(person, text);
}

/** Presses a button of a member’s menu, as soon as there is one with this text. */
export function pressInMenu(person, text) {
  return person.page.until(
    `the menu offers “${text}”`,
    (wanted) => {
      const buttons = [...document.querySelectorAll('#person-dialog[open] button')];
      const button = buttons.find(({ textContent }) => textContent === wanted);
      button?.click();
      return button !== undefined;
    },
    text,
  );
}
