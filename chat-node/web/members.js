// The members of a channel and their ranks (operator, voice …). Pure functions.

import { fold, memberRanks, parseSource } from './irc.js';

/**
 * A member of a channel; `modes` are the letters of its ranks there, such as `o` for operators. `host`
 * and `account` are empty until the server has reported them.
 */
export function newMember(nick, modes, host = '', account = '') {
  return { nick, modes, host, account, away: false };
}

/**
 * Returns the members after one change of a MODE line. Changes other than of ranks have no effect.
 */
export function withRank(members, { add, mode, param, member }) {
  const known = member ? members.get(fold(param)) : undefined;
  if (!known) return members;
  const others = known.modes.replace(mode, '');
  return members.with(fold(param), { ...known, modes: add ? others + mode : others });
}

/** Parses one entry of a NAMES response: `@+bob` or `@bob!user@host`. */
export function readName(entry, support) {
  const ranks = memberRanks(support);
  let modes = '';
  let at = 0;
  for (; at < entry.length; at += 1) {
    const rank = ranks.find((known) => known.prefix === entry[at]);
    if (!rank) break;
    modes += rank.mode;
  }
  return newMember(parseSource(entry.slice(at)).nick, modes);
}

/** The index of a member's highest rank in `memberRanks`, or the number of ranks if it has none. */
function rankOf(member, support) {
  const ranks = memberRanks(support);
  const at = ranks.findIndex((rank) => member.modes.includes(rank.mode));
  return at < 0 ? ranks.length : at;
}

/** Whether the member has this rank or a higher one. False if the server has no such rank. */
export function hasRank(member, mode, support) {
  return rankOf(member, support) <= memberRanks(support).findIndex((rank) => rank.mode === mode);
}

/** The prefix of a member's nick for its rank, such as `@`, or an empty string. */
export function statusPrefix(member, support) {
  return memberRanks(support)[rankOf(member, support)]?.prefix ?? '';
}

/** One list of members for each of `memberRanks`, and a last one for those without a rank. Each is sorted by name. */
export function groupByRank(members, support) {
  const ranks = memberRanks(support);
  const groups = [...ranks.map(() => []), []];
  for (const member of members.values()) {
    groups.at(ranks.findIndex((rank) => member.modes.includes(rank.mode))).push(member);
  }
  return groups;
}

/** The members as a list, sorted by rank and name. */
export function sortMembers(members, support) {
  return groupByRank(members, support).flat();
}
