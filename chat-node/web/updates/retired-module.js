// Served in place of every module of release 0.5.0 and earlier, whose URLs had no version. If such a page requests one
// of its modules from a newer node, this module stops the page before it starts, and reloads it.

const RELOAD_DELAY_MS = 1_000;

// A browser runs no module unless all imports resolve, so this is every name that those releases import.
export const {
  AccountActions, AccountChannels, AccountDialog, accountOf, acquireTabLock, actionText, addItem, afterHistory,
  answeredId, append, applyLine, asMultiline, AttachmentList, Attachments, Batches, bearerMessage, bodyElement,
  bodyNodes, buildImage, buildRow, byId, byteLength, Calls, canBeUnread, canCreateKept, ChannelLifetimes,
  ChannelRefresh, ChannelView, Chat, ChatClient, checkNewPassword, claimTab, classify, classifyArrival, cleanFileName,
  clientTags, collectReactions, COMMANDS, commentOf, completionCandidates, completions, Composer, ComposerFiles,
  ComposerNotes, Connection, conversationOrder, copyAsWritten, copyText, countMessages, countUnread, decodeFileName,
  defaultLevel, defaultSupport, describeMessage, describePush, describeRetention, dialogById, Dialogs, directName,
  displayedText, Drafts, Drawers, encodeFileName, ensureBuffer, EnterKey, EntryDialogs, erasedTarget, escapeTag,
  excerptOf, explainError, explainMode, explainRefusal, explainSignOut, fetchFileInfo, fieldById, FILE_HOST,
  FilePreviews, findConversation, findEmphasis, findFileLinks, findLinks, findMentions, findMessage, findOwnReaction,
  fold, foldButton, foldForSearch, formatDuration, formatFileLink, formatJsonLines, formatLine, formatMarkdown,
  formatMessageLink, formatSize, formatTypeAndSize, gapItem, gapKeys, groupByLink, h, Handshake, hasPassword,
  hasPasswordLine, hasRank, hidden, hiddenText, highlights, historyItem, historyLine, HistoryLoader, icon,
  initialState, INVITE_TAG, isBroadcastRestricted, isChange, isChannel, isComposing, isCounted, isForUser,
  isHighlighted, isHook, isInView, isLong, isMessage, isMessageLink, isMsgid, isMuted, isolate, isOwnMessage,
  isReaction, isRegisteredNick, isSameAuthor, isService, isTypingLabel, joinLines, joinLists, joinMultiline,
  joinParameters, Keyboard, keyOf, LabeledRequests, lastMessageTime, latestContiguousHistory, LEVEL_LABELS,
  LevelDialog, levelOf, lineItem, LinkNavigation, LinkOpener, listMarker, loadLaterChanges, LogView, markOpened,
  markRead, MASK, maskDisplayName, masksOf, matchingMasks, MAX_FILE_SIZE, MAX_FILES_PER_MESSAGE, MAX_LOADED_ITEMS,
  MAX_REACTION_BYTES, MAX_STORAGE_DELAY_MS, memberRanks, Memory, mentionCandidates, MentionList, mentions,
  mergeHistory, MessageActions, messageLine, MessageMenu, MessageSearch, MessageTools, MissedConversations, MULTILINE,
  nameOfMask, networkName, newBuffer, newestRun, newMember, nickColours, NO_PASSWORDS, noPreferences, NOT_ANSWERED,
  NotificationPresenter, Notifications, NotificationTracker, offlineMembers, oneLine, onSubmit, Outbox, outgoingItem,
  ownMessageId, PAGE_REFUSED, parseFileLink, parseInput, parseLine, parseMessage, parseMessageLink, parseQuery,
  parseSource, parseText, PASSWORD_IN_TEXT, pastedFiles, pendingAccountName, percentEncode, plainText, planMessages,
  PreferenceKeeper, previewSize, PushSubscriber, quoteButton, rankOf, reactionButtons, reactionLabel,
  REACTIONS_OMITTED, readFormatting, readInput, readLimits, readMarkerTime, readModes, readName, readStyles,
  readSupport, ReadSync, readTime, reconcile, reconcileInvitations, recount, redactedIds, Redactions, reduce,
  reduceAbsent, reduceChannelInfo, reduceMessage, reduceRedaction, remembered, renameDirect, replaceItem,
  REPLACES_TAG, ReplyLookup, Requests, RESTRICT_BROADCASTS_MODE, rows, safeHref, saslResponse, screenReaderText,
  SearchDialog, Sender, SERVER, SessionStore, setError, setStatus, setText, SettingsDialog, shownItems, sign,
  SIGN_IN_ENDED, singleLinePreview, snippet, sortMembers, splitChannels, splitCode, splitLongDraft, splitText,
  statusPrefix, statusTarget, TARGETS_REQUEST, textCapacity, textNodes, textRoom, textWithoutSyntax, tidyText, tint,
  TranscriptDialog, TranscriptLoader, trim, TypingSender, typingText, unreadItems, unreadLabel, unreadMessages,
  uploadFile, VAPID, View, visibleItems, whoReacted, withBuffer, withChannelKey, withExcerptPage, withExcerptRequest,
  withFileNames, withListedChannels, withoutErased, withoutExcerpt, withoutHits, withoutMember, withoutOutdated,
  withoutPendingJoin, withoutRedacted, withoutTerminalEscapes, withPreferences, withRank, withReadingUpdated,
  withReadMarker, withRemembered, withReplyTarget, withTyping, WorkerNotifications,
} = /** @type {Record<string, undefined>} */ ({});

// In a service worker, the error cancels the update, and the installed worker keeps running.
if ('document' in globalThis) setTimeout(() => location.reload(), RELOAD_DELAY_MS);
throw new Error('This file belongs to an earlier version of the web client.');
