//! Deletes unused files by mark and sweep.
//!
//! A file is in use while a message from its uploader links to it. The leader finds these links by scanning the
//! history, so the cleanup is independent of the many ways in which a message can be removed. If the scan fails,
//! nothing is deleted.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use chat_backup::archive::RoomSnapshot;
use chat_history::{HistoryError, SegmentStore};
use chat_log::clock::Clock;
use chat_session::FileCommandError;
use chat_state::{
    command::{FileCommand, FileId},
    ids::{AccountNumber, ShardId},
};
use contract::files::{Files, PATH};
use futures::future::join_all;
use tokio::{
    task,
    time::{Instant, sleep},
};

use crate::{admin::shared_state::SharedState, backup::route::wait_until_caught_up};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum delay before a node's first cleanup, and before the retry of a failed cleanup. It is short enough that
/// frequently restarted nodes still run cleanups, and long enough for the operator to suspend cleanups after a data
/// loss.
const MAX_INITIAL_DELAY: Duration = Duration::from_secs(600);
/// Time after which the result of a scan is discarded, because an unused file may have been shared since.
const MAX_SCAN_AGE: Duration = Duration::from_secs(120);
/// Number of files that are deleted concurrently, and then removed from the file list with one command.
const BATCH_FILES: usize = 16;

/// Runs the cleanups while this node is the leader. Never returns.
pub(crate) async fn run(shared_state: Arc<SharedState>) {
    let mut last_attempt_at = Instant::now();
    let mut has_succeeded = false;
    loop {
        sleep(POLL_INTERVAL).await;
        let config = shared_state.config.borrow().files.clone();
        let Some(config) =
            config.filter(|config| !config.suspend_cleanup && shared_state.log.leadership().is_leader)
        else {
            shared_state.files.lock().cleanup_problem = None;
            continue;
        };
        adopt_if_confirmed(&shared_state, &config).await;

        let interval = config.cleanup_interval.as_duration();
        let delay = if has_succeeded { interval } else { interval.min(MAX_INITIAL_DELAY) };
        if last_attempt_at.elapsed() < delay {
            continue;
        }
        last_attempt_at = Instant::now();
        let problem = delete_unused_files(&shared_state, &config).await.err();
        if let Some(error) = &problem {
            tracing::warn!(error, "cannot delete unused files");
        }
        has_succeeded = problem.is_none();
        shared_state.files.lock().cleanup_problem = problem;
    }
}

/// Takes ownership of the inherited files if `files.adoptInherited` has this room's ID.
async fn adopt_if_confirmed(shared_state: &SharedState, config: &Files) {
    let Some(confirmed_id) = &config.adopt_inherited else { return };
    let totals = shared_state.state_summary().files;
    let owner = totals.owner(config.instance.as_deref());
    let count = totals.inherited_count(owner);
    let is_due = count > 0 && confirmed_id.trim() == owner.to_string();
    // A failed attempt is repeated at the next poll.
    if is_due && commit(shared_state, FileCommand::Adopt { owner }).await.is_ok() {
        tracing::info!(count, "adopted the inherited files");
    }
}

async fn delete_unused_files(shared_state: &SharedState, config: &Files) -> Result<(), String> {
    let uploaded_before_ms = shared_state.clock.now_ms().saturating_sub(config.cleanup_interval.as_millis());
    let unused = find_unused_files(shared_state, config, uploaded_before_ms).await?;
    if unused.is_empty() {
        return Ok(());
    }
    let storage = shared_state.files.storage().ok_or("the file storage is unavailable")?;
    // A file that cannot be deleted must not hold up the others.
    let mut result = Ok(());
    let mut deleted_count = 0;
    let scanned_at = Instant::now();
    for batch in unused.chunks(BATCH_FILES) {
        if shared_state.config.borrow().files.as_ref() != Some(config) {
            return Err("the settings changed during the cleanup, which will be repeated".to_owned());
        }
        if scanned_at.elapsed() > MAX_SCAN_AGE {
            return result
                .and(Err("the cleanup ran out of time, and will continue in a few minutes".to_owned()));
        }
        let mut deleted = Vec::new();
        for (file, outcome) in
            batch.iter().zip(join_all(batch.iter().map(|file| storage.delete(*file))).await)
        {
            match outcome {
                Ok(()) => deleted.push(*file),
                Err(error) => result = Err(error),
            }
        }
        if !deleted.is_empty() {
            deleted_count += deleted.len();
            commit(shared_state, FileCommand::Remove { files: deleted }).await?;
        }
    }
    tracing::info!(count = deleted_count, "deleted unused files");
    result
}

/// Returns the room's own files that were uploaded before the given time and are not in use.
async fn find_unused_files(
    shared_state: &SharedState,
    config: &Files,
    uploaded_before_ms: u64,
) -> Result<Vec<FileId>, String> {
    // A replica that lags could miss the message that shares a file.
    wait_until_caught_up(shared_state)
        .await
        .map_err(|reason| format!("the node is not up to date: {reason}"))?;
    let room = shared_state.worker_pool.snapshot().await.ok_or("the node is stopping")?;
    let owner = room.directory.files().totals().owner(config.instance.as_deref());
    let segments = Arc::clone(&shared_state.segments);
    let scan = task::spawn_blocking(move || {
        let files = room.directory.files().iter();
        let old_files =
            files.filter(|(_, file)| file.owner == owner && file.uploaded_at_ms < uploaded_before_ms);
        let mut candidates = old_files.map(|(id, file)| (*id, file.uploader)).collect();
        exclude_shared_files(&mut candidates, &room, &segments).map_err(|error| error.to_string())?;
        Ok(candidates.into_keys().collect())
    });
    scan.await.map_err(|error| error.to_string())?
}

/// Removes a file from `candidates` if a message from its uploader links to it. `candidates` maps files to their
/// uploaders.
fn exclude_shared_files(
    candidates: &mut BTreeMap<FileId, AccountNumber>,
    room: &RoomSnapshot,
    segments: &SegmentStore,
) -> Result<(), HistoryError> {
    for (shard, snapshot) in (1..).map(ShardId).zip(&room.channels) {
        if candidates.is_empty() {
            break;
        }
        segments.scan_for_word(shard, snapshot, PATH.trim_start_matches('/'), |record| {
            let Some((_, message)) = record.message().filter(|_| record.is_text()) else { return };
            let Some(author) = message.author() else { return };
            for file in linked_files(&message.text) {
                if candidates.get(&file) == Some(&author.number) {
                    candidates.remove(&file);
                }
            }
        })?;
    }
    Ok(())
}

/// Returns the files that a message links to. The host is ignored, because a room's URL can change.
fn linked_files(text: &str) -> Vec<FileId> {
    // In a multiline message, CR marks the point at which a long line was split.
    let text = text.replace('\r', "");
    let parse_id =
        |after_path: &str| FileId::parse(after_path.strip_prefix('/')?.get(..FileId::TEXT_LENGTH)?);
    text.split(PATH).skip(1).filter_map(parse_id).collect()
}

async fn commit(shared_state: &SharedState, command: FileCommand) -> Result<(), String> {
    shared_state.worker_pool.commit_file_command(command).await.map_err(|error| match error {
        FileCommandError::Unavailable(reason) => reason,
        // This is unexpected, because the file list accepts `Remove` and `Adopt` unconditionally.
        FileCommandError::Refused(refusal) => format!(
            "the room's list of files was not updated (code {refusal:?}). The cleanup will be retried. If this \
             error persists, report it as a bug"
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_are_found_in_markup_and_across_split_lines() {
        let [first, second] = [FileId([0x0a; 16]), FileId([0xb1; 16])];
        let text = format!(
            "[a](https://files.example/files/{first}/files.png), http://b/fi\rles/{second} /files/図{first}"
        );
        assert_eq!(linked_files(&text), [first, second]);
    }
}
