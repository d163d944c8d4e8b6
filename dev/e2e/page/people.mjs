// Scenario helpers that refer to people by their display names.

/** Picks an account in the dialog that asks whom a name refers to. */
export function pickPerson({ page }, account) {
  return page.click(`#pick-list [data-name="${account}"]`);
}

/** Invites an account to the open channel by its display name. The list of people must be visible. */
export async function inviteByName(person, displayName, account) {
  const { page } = person;
  await page.click('#open-invite');
  await page.write('#invite-nick', displayName);
  await page.press('Enter');
  await pickPerson(person, account);
  await page.until(`${account} is invited`, () => document.getElementById('invite-note').textContent.endsWith(' is invited.'));
  await page.click('#invite-dialog [data-close]');
}
