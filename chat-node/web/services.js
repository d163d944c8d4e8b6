// What people say to NickServ and ChanServ are commands, not messages: nothing echoes them, they
// must not run twice, and they may contain a password. No I/O.

const SERVICE = /(^|,)(NickServ|ChanServ)([@:,]|$)/i;
const NICKSERV = /(^|,)NickServ([@:,]|$)/i;
/** Everything else may be a password, also after a typing mistake. */
const WITHOUT_PASSWORD = /^\s*(HELP|INFO|CERT|DROP|SET\s+ALWAYS-ON)\b/i;

export function isService(target) {
  return SERVICE.test(target);
}

/** Whether an action of `parseInput` comes from input that may contain a password. */
export function hasPassword(action) {
  if (action.mayHavePassword) return true;
  if (action.do === 'message') return NICKSERV.test(action.target) && !WITHOUT_PASSWORD.test(action.text);
  if (action.do !== 'send') return false;
  const { command, params } = action.message;
  if (command === 'PRIVMSG' || command === 'NOTICE')
    return hasPassword({ do: 'message', target: params[0] ?? '', text: params.slice(1).join(' ') });
  if (command === 'NICKSERV' || command === 'NS') return !WITHOUT_PASSWORD.test(params.join(' '));
  return ['REGISTER', 'PASS', 'AUTHENTICATE'].includes(command) || (command === 'OPER' && params.length > 1);
}
