// Starts the test's child processes, and kills them when the test ends, in whatever way.

import { spawn } from 'node:child_process';

const running = new Set();

/**
 * Starts a program. With `group` it gets a process group of its own, which is killed as a whole.
 * The result has `child`, `ended` (a promise of `{ code, signal }`) and `kill(signal)`.
 */
export function start(program, args, { group = false, ...options }) {
  const child = spawn(program, args, { ...options, detached: group });
  const started = {
    child,
    kill: (signal) => {
      // After its end, another process may have its pid.
      if (running.has(started)) signalTo(child.pid, group, signal);
    },
    ended: new Promise((resolve, reject) => {
      child.on('error', (error) => reject(new Error(`cannot start ${program}: ${error.message}`)));
      child.on('exit', (code, signal) => {
        // Processes of the group may still run after its leader has ended.
        if (group) signalTo(child.pid, group, 'SIGKILL');
        running.delete(started);
        resolve({ code, signal });
      });
    }),
  };
  // Avoids an unhandled rejection if nobody awaits `ended`.
  started.ended.catch(() => {});
  if (child.pid !== undefined) running.add(started);
  return started;
}

function signalTo(pid, group, signal) {
  try {
    process.kill(group ? -pid : pid, signal);
  } catch (error) {
    if (error.code !== 'ESRCH') throw error;
  }
}

process.on('exit', () => running.forEach(({ kill }) => kill('SIGKILL')));
for (const [signal, code] of [
  ['SIGINT', 130],
  ['SIGTERM', 143],
  ['SIGHUP', 129],
]) {
  process.on(signal, () => process.exit(code));
}
