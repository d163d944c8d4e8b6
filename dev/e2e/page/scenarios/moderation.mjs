// The operator of a channel keeps order with the menu of a person.

export const name = 'moderation';
export const title = 'an operator gives people a rank, and removes them';

const CHANNEL = '#order';

export async function play(world) {
  const anna = await world.joined('anna', CHANNEL);
  const mallory = await world.guest('mallory', CHANNEL);
  await choose(anna, 'Give voice');
  await mallory.hears(/ MODE #order \+v mallory$/);
  // Until then, the list of people may still change under the mouse.
  await anna.isTold('anna gave voice to mallory');
  await choose(anna, 'Take voice');
  await mallory.hears(/ MODE #order -v mallory$/);
  await anna.isTold('anna took voice from mallory');

  await anna.page.click('.person[data-nick="mallory"]');
  await anna.page.write('#person-reason', 'no adverts');
  await world.picture(anna, 'menu');
  await press(anna, 'Remove and ban');
  await mallory.hears(/ KICK #order mallory :no adverts$/);
  mallory.send(`JOIN ${CHANNEL}`);
  await mallory.hears(/ 474 /);
}

async function choose(person, text) {
  await person.page.click('.person[data-nick="mallory"]');
  await press(person, text);
}

/** Presses a button of the menu, as soon as there is one with this text. */
function press(person, text) {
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
