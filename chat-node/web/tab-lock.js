// Ensures that only one tab uses a stored session: a new tab begins with the record of the last one,
// and duplicating a tab copies its sessionStorage.

const CHANNEL = 'chatroom.tabs';
const ANSWER_TIMEOUT_MS = 120;

/**
 * Takes the stored session for this tab. If another tab is using it, returns false and leaves it to
 * that one.
 */
export async function acquireTabLock(store) {
  if (typeof BroadcastChannel !== 'function') return true;
  const channel = new BroadcastChannel(CHANNEL);
  const { tab } = store.record;
  const locked = tab !== '' && (await isInUse(channel, tab));
  if (locked) store.yieldToOtherTab();
  const id = locked || tab === '' ? newTabId() : tab;
  store.update({ tab: id });
  channel.onmessage = ({ data }) => {
    if (data?.ask === id) channel.postMessage({ inUse: id });
  };
  return !locked;
}

function isInUse(channel, tab) {
  return new Promise((resolve) => {
    channel.onmessage = ({ data }) => {
      if (data?.inUse === tab) resolve(true);
    };
    channel.postMessage({ ask: tab });
    setTimeout(() => resolve(false), ANSWER_TIMEOUT_MS);
  });
}

function newTabId() {
  return Math.random().toString(36).slice(2);
}
