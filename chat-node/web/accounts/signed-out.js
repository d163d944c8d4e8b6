// Interprets the reason that the server gives when it signs the user out. Pure functions.

const SIGNED_OUT_EVERYWHERE = 'You have signed out on all devices';

/**
 * Returns whether the server's reason for closing a session or refusing a sign-in is that the account is suspended.
 * @param {string} reason
 */
export function isSuspension(reason) {
  return /^(Closing link: )?Your account is suspended/.test(reason);
}

/**
 * Returns the message to show in the login form, and the form field it applies to. `isEverywhere` is false if
 * one client of the account may still be signed in: the client that changed the password, which may be
 * another tab of this browser.
 * @param {string} reason The text of the server's ERROR, or of its close frame.
 * @returns {{ field: string, text: string, isEverywhere: boolean }}
 */
export function explainSignOut(reason) {
  return {
    field: /password/i.test(reason) ? 'password' : '',
    text: `${reason.replace(/^Closing link: |[.\s]+$/g, '')}.`,
    isEverywhere: reason.includes(SIGNED_OUT_EVERYWHERE) || isSuspension(reason),
  };
}
