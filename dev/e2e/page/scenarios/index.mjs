// All scenarios. They can run in any order. Each has a `name` for `--only` and for
// screenshots, a `title`, and `play(world)`, which runs it. A scenario runs in Chromium unless its `browser` is
// `firefox`.

import * as absence from './absence.mjs';
import * as accessibility from './accessibility.mjs';
import * as accountChannels from './account-channels.mjs';
import * as accountForms from './account-forms.mjs';
import * as accounts from './accounts.mjs';
import * as attention from './attention.mjs';
import * as calls from './calls.mjs';
import * as closedRooms from './closed-rooms.mjs';
import * as colleague from './colleague.mjs';
import * as corrections from './corrections.mjs';
import * as displayNames from './display-names.mjs';
import * as drafts from './drafts.mjs';
import * as erasure from './erasure.mjs';
import * as fileAccess from './file-access.mjs';
import * as files from './files.mjs';
import * as photos from './photos.mjs';
import * as history from './history.mjs';
import * as identityProvider from './identity-provider.mjs';
import * as incident from './incident.mjs';
import * as jumps from './jumps.mjs';
import { archives } from './archives.mjs';
import * as keptChannels from './kept-channels.mjs';
import * as largeChannels from './large-channels.mjs';
import * as longMessages from './long-messages.mjs';
import * as lostEcho from './lost-echo.mjs';
import * as manyChannels from './many-channels.mjs';
import * as markup from './markup.mjs';
import * as messageLinks from './message-links.mjs';
import * as moderation from './moderation.mjs';
import * as newPassword from './new-password.mjs';
import * as onCall from './on-call.mjs';
import * as overnight from './overnight.mjs';
import { services, withoutTls } from './passwords.mjs';
import * as peace from './peace.mjs';
import * as people from './people.mjs';
import * as phone from './phone.mjs';
import * as policy from './policy.mjs';
import * as privateChannels from './private-channels.mjs';
import * as proxy from './proxy.mjs';
import * as push from './push.mjs';
import * as receipts from './receipts.mjs';
import * as refusals from './refusals.mjs';
import * as reload from './reload.mjs';
import * as renamedAccount from './renamed-account.mjs';
import { killed, stopped } from './restart.mjs';
import * as rollout from './rollout.mjs';
import * as search from './search.mjs';
import * as signInForm from './sign-in-form.mjs';
import * as silence from './silence.mjs';
import * as slowClicks from './slow-clicks.mjs';
import * as suspension from './suspension.mjs';
import * as talk from './talk.mjs';
import * as tomorrow from './tomorrow.mjs';
import * as transcript from './transcript.mjs';
import * as unreadChannels from './unread-channels.mjs';
import * as vanishedChannels from './vanished-channels.mjs';
import * as workingDay from './working-day.mjs';
import * as writing from './writing.mjs';

export const scenarios = [
  talk,
  receipts,
  reload,
  stopped,
  killed,
  lostEcho,
  silence.powerLoss,
  silence.slowLink,
  silence.slowRoom,
  history,
  refusals,
  accounts,
  accountForms,
  signInForm,
  renamedAccount,
  displayNames,
  people,
  closedRooms.team,
  closedRooms.withGuests,
  keptChannels.desktop,
  keptChannels.phone,
  keptChannels.limit,
  archives,
  absence,
  privateChannels,
  vanishedChannels.guest,
  vanishedChannels.replaced,
  vanishedChannels.account,
  vanishedChannels.invitation,
  suspension,
  colleague,
  tomorrow.guests,
  tomorrow.accounts,
  accountChannels.everyDevice,
  accountChannels.hundred,
  newPassword,
  erasure,
  drafts,
  services,
  withoutTls,
  manyChannels,
  slowClicks,
  unreadChannels,
  largeChannels,
  proxy,
  rollout,
  identityProvider,
  moderation,
  workingDay.desktop,
  workingDay.phone,
  workingDay.keyboard,
  calls,
  push,
  attention,
  corrections,
  overnight,
  longMessages,
  files,
  fileAccess,
  photos,
  search,
  markup,
  messageLinks,
  jumps,
  transcript,
  peace,
  writing,
  phone,
  accessibility,
  policy,
  ...onCall.pages,
  ...onCall.text,
  ...onCall.access,
  ...onCall.phones,
  incident.desktop,
  incident.phone,
  incident.firefox,
];

/** The scenarios of `cargo xtask test`. `cargo xtask test --extended` has the others. */
export const standardScenarios = [talk, reload, killed, accounts, search];
