// The dialog with the forms for creating an account, signing in and changing the password.

import { setText } from '../dom.js';
import { byId, dialogById, fieldById, onSubmit, setError } from '../elements.js';
import { NO_PASSWORDS } from '../error-texts.js';
import { checkNewPassword } from './account-actions.js';
import { DisplayNameForm } from './display-name-form.js';
import { MANAGED_PASSWORD_HINT, hasManagedAccount } from './profiles.js';

/** @import { ChatClient } from '../chat-client.js' */
/** @typedef {keyof typeof FORMS} Form */

const FORMS = {
  register: {
    title: 'Create an account',
    lead: 'An account reserves your nick, and keeps your channels and messages on all your devices.',
    submit: 'Create account',
  },
  login: { title: 'Sign in', lead: 'You stay in the channels that you have joined as a guest.', submit: 'Sign in' },
  password: { title: 'Change your password', lead: 'This signs out your other devices.', submit: 'Change password' },
};

export class AccountDialog {
  #chat;
  #joinWithNewAccount;
  #displayName;
  #dialog = dialogById('account-dialog');
  #name = fieldById('account-name');
  #password = fieldById('account-password');
  #repeat = fieldById('account-repeat');
  /** @type {Form} */
  #form = 'login';

  /**
   * @param {ChatClient} chat
   * @param {(nick: string, password: string) => void} joinWithNewAccount Registers from the login page.
   */
  constructor(chat, joinWithNewAccount) {
    this.#chat = chat;
    this.#joinWithNewAccount = joinWithNewAccount;
    this.#displayName = new DisplayNameForm(chat);
    for (const id of ['settings-managed', 'sign-out-managed']) setText(byId(id), MANAGED_PASSWORD_HINT);
    for (const button of document.querySelectorAll('[data-account-form]')) {
      button.addEventListener('click', () => {
        button.closest('dialog')?.close();
        this.open(/** @type {Form} */ (button.getAttribute('data-account-form')));
      });
    }
    byId('account-switch').addEventListener('click', () => this.open(this.#form === 'login' ? 'register' : 'login'));
    byId('say').addEventListener('input', () => this.#interceptCommand());
    onSubmit('account-form', () => this.#submit());
    this.#dialog.addEventListener('close', () => this.#clearPasswords());
  }

  /** @param {Form} form */
  open(form) {
    const { state, takesPasswords } = this.#chat;
    const isLogin = form === 'login';
    this.#form = form;
    setText(byId('account-title'), FORMS[form].title);
    setText(byId('account-lead'), FORMS[form].lead);
    setText(byId('account-submit'), FORMS[form].submit);
    setText(byId('account-password-label'), form === 'password' ? 'New password' : 'Password');
    setText(byId('account-switch'), isLogin ? 'Create an account' : 'I have an account');
    const canSwitch = isLogin ? state.caps.has('draft/account-registration') : form === 'register';
    byId('account-switch').hidden = !canSwitch || isOnLoginPage();
    byId('account-provider').hidden = !isLogin || byId('provider-button').hidden;
    byId('account-new').hidden = isLogin;
    byId('account-name-hint').hidden = form !== 'register';
    byId('account-forgotten').hidden = !isLogin;
    byId('account-form').hidden = !takesPasswords;
    this.#name.readOnly = form === 'password';
    this.#password.autocomplete = isLogin ? 'current-password' : 'new-password';
    // Password managers would take a form with a second password field for a registration.
    this.#repeat.disabled = isLogin;
    this.#clearPasswords();
    this.showError(takesPasswords ? '' : NO_PASSWORDS);
    if (!this.#dialog.open) {
      this.#name.value = isOnLoginPage() ? fieldById('nick').value : state.account || state.nick;
      this.#dialog.showModal();
    }
    (this.#name.value === '' ? this.#name : this.#password).focus();
  }

  render() {
    const { hasAccount, state } = this.#chat;
    for (const id of ['guest-note', 'settings-sign-in']) byId(id).hidden = hasAccount;
    byId('settings-register').hidden = hasAccount || !state.caps.has('draft/account-registration');
    const isManaged = hasManagedAccount(state);
    for (const id of ['settings-password', 'sign-out-password']) byId(id).hidden = !hasAccount || isManaged;
    for (const id of ['settings-managed', 'sign-out-managed']) byId(id).hidden = !isManaged;
    this.#displayName.render();
    setText(byId('settings-account'), hasAccount ? `You are signed in as ${state.account}.` : 'You are a guest.');
  }

  /**
   * Runs a command such as `/register` as soon as the space after it is typed. A password that follows out of
   * habit then goes into the form instead of the message field.
   */
  #interceptCommand() {
    const field = fieldById('say');
    const command = field.value;
    if (!/^ *\/\w+ $/.test(command) || this.#chat.parse(command)?.do !== 'account') return;
    // If no form opens, the command has to stay: without it, the password would become a message.
    if (!this.#chat.submit(command)) return;
    field.value = '';
    field.dispatchEvent(new Event('input'));
  }

  async #submit() {
    const name = this.#name.value.trim();
    const password = this.#password.value;
    if (name === '') return this.showError('Enter a nick or your name.', this.#name);
    if (password === '') return this.showError('Enter a password.', this.#password);
    if (this.#form !== 'login') {
      const problem = checkNewPassword(password);
      if (problem) return this.showError(problem, this.#password);
      if (password !== this.#repeat.value) return this.showError('Enter the same password twice.', this.#repeat);
    }
    if (isOnLoginPage()) {
      this.#dialog.close();
      return this.#joinWithNewAccount(name, password);
    }
    this.showError('');
    fieldById('account-submit').disabled = true;
    const problem = await this.#send(name, password);
    fieldById('account-submit').disabled = false;
    if (problem === '') return this.#dialog.close();
    this.showError(problem);
    (this.#form === 'register' ? this.#name : this.#password).focus();
  }

  /**
   * @param {string} name
   * @param {string} password
   */
  #send(name, password) {
    const { account } = this.#chat;
    if (this.#form === 'password') return account.changePassword(password);
    return this.#form === 'login' ? account.signIn(name, password) : account.register(name, password);
  }

  #clearPasswords() {
    this.#password.value = '';
    this.#repeat.value = '';
  }

  /**
   * @param {string} text
   * @param {HTMLInputElement} [invalid] The field to correct.
   */
  showError(text, invalid) {
    setError('account-error', text);
    for (const field of [this.#name, this.#password, this.#repeat]) field.ariaInvalid = field === invalid ? 'true' : null;
    invalid?.focus();
  }
}

function isOnLoginPage() {
  return !byId('door').hidden;
}
