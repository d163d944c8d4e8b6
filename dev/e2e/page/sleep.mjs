// Simulates a device that sleeps: its page is frozen, and its connection through a relay is lost.

/** Puts the device to sleep. Returns the function that wakes it. */
export async function fallAsleep(person, relay) {
  const { page } = person;
  page.tolerateOutages();
  relay.block();
  await person.offline();
  await page.call('Page.setWebLifecycleState', { state: 'frozen' });
  return async () => {
    relay.unblock();
    await page.call('Page.setWebLifecycleState', { state: 'active' });
    await page.ask(() => window.dispatchEvent(new Event('online')));
  };
}
