//! A property test that builds the life of a backup directory, and compares every restore with a model.
//!
//! The model knows nothing about names, headers or version vectors. It remembers the set of changes in each file that
//! was written, and derives from the files that still exist what can be recovered. A wrong deletion would change
//! that expectation too, so retention is checked against what could be recovered before it ran.
//! `PROPTEST_RNG_SEED` selects the lives.

use std::{collections::BTreeSet, fs, path::PathBuf};

use contract::log_archive::RestoreTime;
use proptest::prelude::*;

use super::{
    remedies,
    room::{Destination, DiskSnapshot, Release, Restored, Room, at_minute, latest, minute_of, named},
};
use crate::{histories::Histories, name::BackupName, restore::Request};

/// Minutes between two steps, which is more than the tolerated clock skew.
const STEP_MINUTES: i64 = 3;
/// Number of restores within which the remedies must lead to data. Each restore reports only its first problem.
const MAX_RESTORE_ATTEMPTS: usize = 5;

#[derive(Clone, Copy, Debug)]
enum Step {
    Chat,
    /// Users make a change, and the archiver has not stored it yet.
    ChatWithoutUpload,
    Backup {
        keep: Option<usize>,
    },
    NodeRestart,
    /// The store is dumped, or all disks get a snapshot.
    Snapshot,
    /// The store or all disks return to the last snapshot, without a restore.
    RollBack,
    KeyChange,
    /// The cluster is lost, and the manifest is applied again. If the restore stops, the administrator follows a remedy.
    Disaster {
        remedy: usize,
    },
    /// The administrator puts an earlier time, or the name of a backup, into the manifest.
    Rewind {
        is_by_name: bool,
        choice: usize,
    },
    RemoveSelectionFromManifest,
    /// A restored copy runs beside the room for a while, and writes to the same directory.
    Drill {
        is_changed: bool,
    },
    Wipe,
    CopyBackup(usize),
    /// A late write, or a tool that copies the directory, leaves an earlier manifest.
    OutdatedManifest,
    LoseManifest,
    LoseBackup(usize),
    LoseLogFile(usize),
    LoseArchive,
}

fn step() -> impl Strategy<Value = Step> {
    let choice = || 0..100_usize;
    prop_oneof![
        10 => Just(Step::Chat),
        2 => Just(Step::ChatWithoutUpload),
        5 => prop::option::of(1..4_usize).prop_map(|keep| Step::Backup { keep }),
        2 => Just(Step::NodeRestart),
        2 => Just(Step::Snapshot),
        2 => Just(Step::RollBack),
        1 => Just(Step::KeyChange),
        5 => choice().prop_map(|remedy| Step::Disaster { remedy }),
        3 => (any::<bool>(), choice()).prop_map(|(is_by_name, choice)| Step::Rewind { is_by_name, choice }),
        2 => Just(Step::RemoveSelectionFromManifest),
        3 => any::<bool>().prop_map(|is_changed| Step::Drill { is_changed }),
        1 => Just(Step::Wipe),
        2 => choice().prop_map(Step::CopyBackup),
        2 => Just(Step::OutdatedManifest),
        1 => prop_oneof![
            Just(Step::LoseManifest),
            choice().prop_map(Step::LoseBackup),
            choice().prop_map(Step::LoseLogFile),
            Just(Step::LoseArchive),
        ],
    ]
}

/// Returns a sequence of steps. Some sequences are inserted whole, because single steps would rarely produce them.
fn steps(max_episodes: usize) -> impl Strategy<Value = Vec<Step>> {
    let rotation =
        || prop::collection::vec((1..3_usize).prop_map(|keep| Step::Backup { keep: Some(keep) }), 0..4);
    let rollback = (any::<bool>(), rotation()).prop_map(|(is_changed, rotation)| {
        let loss = [Step::Snapshot, Step::Chat, Step::Backup { keep: None }, Step::RollBack];
        loss.into_iter().chain(is_changed.then_some(Step::Chat)).chain(rotation).collect()
    });
    let second_attempt =
        (any::<bool>(), 0..100_usize, rotation()).prop_map(|(is_by_name, choice, rotation)| {
            let retry = [Step::RemoveSelectionFromManifest, Step::Disaster { remedy: choice }];
            [Step::Rewind { is_by_name, choice }].into_iter().chain(rotation).chain(retry).collect()
        });
    let episode = prop_oneof![20 => step().prop_map(|step| vec![step]), 1 => rollback, 1 => second_attempt];
    prop::collection::vec(episode, 0..=max_episodes).prop_map(|episodes| episodes.concat())
}

/// Returns a sequence of steps in which no user changes anything.
fn idle_steps() -> impl Strategy<Value = Vec<Step>> {
    steps(4).prop_map(|mut steps| {
        steps.retain(|step| {
            !matches!(
                step,
                Step::Chat
                    | Step::ChatWithoutUpload
                    | Step::OutdatedManifest
                    | Step::Drill { is_changed: true }
            )
        });
        steps
    })
}

/// Returns the steps that keep a room in one history, for which the files of release 0.5.0 have enough evidence.
fn ordinary_step() -> impl Strategy<Value = Step> {
    prop_oneof![
        5 => Just(Step::Chat),
        1 => Just(Step::ChatWithoutUpload),
        3 => prop::option::of(1..4_usize).prop_map(|keep| Step::Backup { keep }),
        1 => Just(Step::NodeRestart),
        3 => Just(Step::Disaster { remedy: 0 }),
        1 => (0..100_usize).prop_map(Step::CopyBackup),
        1 => Just(Step::OutdatedManifest),
    ]
}

/// A room's data at one moment.
#[derive(Clone, Debug, Default, PartialEq)]
struct Data {
    /// The minutes of its changes. The creation of an empty room counts as a change with a negative number.
    changes: BTreeSet<i64>,
    /// The changes that had been saved when an administrator explicitly chose this data.
    discarded: BTreeSet<i64>,
    /// The minute of that choice.
    chosen_at: i64,
    /// The explicit restores that this data went through, each with its minute.
    rewinds: Vec<(Request, i64)>,
    /// The minute at which this data was stored in a file.
    saved_at: i64,
    /// Whether that file shows that no user has changed the room. Files of release 0.5.0 cannot show it.
    is_unused: bool,
}

impl Data {
    fn created_at(&self) -> i64 {
        -self.changes.first().unwrap()
    }

    fn covers(&self, other: &Self) -> bool {
        let is_later_installation = self.created_at() != other.created_at() && self.saved_at > other.saved_at;
        (other.is_unused && is_later_installation)
            || other
                .changes
                .iter()
                .all(|change| self.changes.contains(change) || self.discarded.contains(change))
    }

    fn supersedes(&self, other: &Self) -> bool {
        self.covers(other)
            && (!other.covers(self) || (self.chosen_at, self.saved_at) > (other.chosen_at, other.saved_at))
    }

    fn has_user_changes_of(&self, other: &Self) -> bool {
        other.user_changes().iter().all(|change| self.changes.contains(change))
    }

    fn user_changes(&self) -> Vec<i64> {
        self.changes.range(0..).copied().collect()
    }
}

/// A backup or log file that was written.
struct SavedFile {
    path: PathBuf,
    is_backup: bool,
    /// The minute at which the file's timeline started, if the room archives its log.
    timeline: Option<i64>,
    /// Whether an earlier manifest was stored after this file, so that only the file itself shows that it existed.
    is_beyond_manifest: bool,
    /// The data at the end of the file.
    data: Data,
}

struct Running<'a> {
    room: Room<'a>,
    data: Data,
    timeline: Option<i64>,
    snapshot: Option<(DiskSnapshot, Data)>,
}

struct Life<'a> {
    destination: &'a Destination,
    release: Release,
    /// Whether the directory has had files of release 0.5.0, in which every event counts as a change by users.
    has_old_files: bool,
    /// Whether release 0.5.0 has restored the room. Its files cannot show that this restore was not a rewind.
    has_unrecorded_restore: bool,
    is_archived: bool,
    shares_label: bool,
    minute: i64,
    /// The files in the order in which they were written.
    files: Vec<SavedFile>,
    /// `spec.restore` in the manifest.
    request: Request,
    has_lost_files: bool,
}

impl<'a> Life<'a> {
    fn new(destination: &'a Destination, release: Release, is_archived: bool, shares_label: bool) -> Self {
        Self {
            destination,
            release,
            has_old_files: release == Release::WithoutHeaders,
            has_unrecorded_restore: false,
            is_archived,
            shares_label,
            minute: 0,
            files: Vec::new(),
            request: latest(),
            has_lost_files: false,
        }
    }

    fn tick(&mut self) -> i64 {
        self.minute += STEP_MINUTES;
        self.minute
    }

    fn label(&self) -> String {
        if self.shares_label { "room".to_owned() } else { format!("uid{}", self.minute) }
    }

    fn record(&mut self, running: &Running<'_>, path: PathBuf, is_backup: bool) {
        self.files.push(SavedFile {
            path,
            is_backup,
            timeline: running.timeline,
            is_beyond_manifest: false,
            data: Data {
                saved_at: self.minute,
                is_unused: self.release == Release::Current && running.data.user_changes().is_empty(),
                ..running.data.clone()
            },
        });
    }

    fn back_up(&mut self, running: &Running<'_>) -> String {
        let name = running.room.back_up(self.tick());
        self.record(running, self.destination.path(&name), true);
        name
    }

    /// Does what the archiver does after a gap. A room without an archive takes a backup.
    fn start_saving(&mut self, running: &mut Running<'_>) {
        if !self.is_archived {
            self.back_up(running);
            return;
        }
        running.timeline = Some(self.tick());
        let name = running.room.start_archiving(self.minute);
        self.record(running, self.destination.path(&name), true);
    }

    fn change(&mut self, running: &mut Running<'_>) {
        running.room.change(self.tick());
        running.data.changes.insert(self.minute);
    }

    fn chat(&mut self, running: &mut Running<'_>) {
        self.change(running);
        if self.is_archived {
            let path = running.room.archive();
            self.record(running, path, false);
        }
    }

    fn create_empty_room(&mut self) -> Running<'a> {
        let minute = self.tick();
        let room = Room::new(self.destination, &self.label(), self.release, minute);
        let mut running = Running {
            room,
            data: Data { changes: [-minute].into(), ..Data::default() },
            timeline: None,
            snapshot: None,
        };
        self.start_saving(&mut running);
        running
    }

    /// Returns the data that the backup `self.files[at]` and the unbroken run of log files after it contain.
    fn recoverable_from(&self, at: usize) -> &Data {
        let backup = &self.files[at];
        let log = self.files[at..].iter().filter(|file| !file.is_backup && file.timeline == backup.timeline);
        &log.take_while(|file| file.path.exists()).last().unwrap_or(backup).data
    }

    fn existing_backups(&self) -> Vec<usize> {
        (0..self.files.len())
            .filter(|at| self.files[*at].is_backup && self.files[*at].path.exists())
            .collect()
    }

    fn file_name(&self, at: usize) -> &str {
        self.files[at].path.file_name().unwrap().to_str().unwrap()
    }

    fn backup_named(&self, name: &str) -> usize {
        let original = name.replace("-copy", "");
        (0..self.files.len()).find(|at| self.file_name(*at) == original).unwrap()
    }

    /// Returns the data that can be recovered from each backup, including renamed copies.
    fn recoverable_data(&self) -> Vec<&Data> {
        let copies =
            (0..self.files.len()).filter(|at| self.files[*at].is_backup && self.copy_of(*at).exists());
        self.existing_backups().into_iter().chain(copies).map(|at| self.recoverable_from(at)).collect()
    }

    /// Returns the recoverable data that no other recoverable data supersedes, without duplicates.
    fn newest_data(&self) -> Vec<Data> {
        let mut all: Vec<_> = self.recoverable_data().into_iter().cloned().collect();
        let used: BTreeSet<_> = all.iter().filter(|data| !data.is_unused).map(Data::created_at).collect();
        for data in &mut all {
            data.is_unused = !used.contains(&data.created_at());
        }
        let mut newest: Vec<Data> = Vec::new();
        for data in all.iter().filter(|data| !all.iter().any(|other| other.supersedes(data))) {
            if newest.iter().all(|known| known.changes != data.changes) {
                newest.push(data.clone());
            }
        }
        newest
    }

    fn copy_of(&self, at: usize) -> PathBuf {
        self.destination.path(&self.file_name(at).replace(".tar", "-copy.tar"))
    }

    /// Returns whether users changed the result of an earlier rewind with the same request.
    fn repeats_rewind(&self, request: &Request) -> bool {
        let is_same = |earlier: &Request| match request.time {
            Some(RestoreTime::At(_)) => earlier.time == request.time,
            Some(RestoreTime::Latest) | None => {
                let original =
                    |request: &Request| request.backup.as_ref().map(|name| self.backup_named(name));
                earlier.time == request.time
                    && request.backup.is_some()
                    && original(earlier) == original(request)
            }
        };
        self.newest_data().iter().any(|data| {
            let rewound_at = data.rewinds.iter().rfind(|(earlier, _)| is_same(earlier));
            rewound_at.is_some_and(|(_, minute)| data.changes.last() > Some(minute))
        })
    }

    /// Runs a restore, and compares its result with the rule. Returns the restored data according to the model.
    fn restore(&self, request: &Request) -> Result<(Restored, Data), String> {
        let newest = self.newest_data();
        let restored =
            self.destination.restore(request).inspect_err(|message| self.check_stop(request, message))?;
        let start = self.backup_named(&restored.planned.plan.file);
        let mut data = match (request.time, &request.backup) {
            (None, Some(name)) => self.files[self.backup_named(name)].data.clone(),
            _ => self.recoverable_from(start).clone(),
        };
        if let Some(RestoreTime::At(time)) = request.time {
            data.changes.retain(|change| *change <= minute_of(time));
        }
        assert_eq!(restored.changes(), data.user_changes(), "the content of {request:?}");
        let may_repeat = !request.discard.is_empty() || request.time == Some(RestoreTime::Latest);
        assert!(may_repeat || !self.repeats_rewind(request), "{request:?} repeated a rewind");

        let plan = &restored.planned.plan;
        if request.backup.is_none() && request.target_time().is_none() {
            assert_eq!(
                Vec::from_iter(newest.iter().map(|data| &data.changes)),
                [&data.changes],
                "not the newest data"
            );
        }
        if let (Some(name), Some(RestoreTime::Latest)) = (&request.backup, request.time) {
            assert!(self.recoverable_from(self.backup_named(name)).changes.is_subset(&data.changes));
        }
        let lacks_changes = self.recoverable_data().iter().any(|other| !data.has_user_changes_of(other));
        if self.has_lost_files {
            assert!(
                !lacks_changes || !restored.left_behind.is_empty() || !plan.warnings.is_empty(),
                "a silent loss"
            );
        } else {
            assert!(
                !lacks_changes || !restored.left_behind.is_empty(),
                "{request:?} silently left data behind"
            );
            // A backup that is ahead of the archive looks like an archive whose newest files were lost.
            let timeline = self.files[start].timeline;
            let mut archived = self.files.iter().filter(|file| file.timeline == timeline);
            let base = archived.next().unwrap();
            let last = archived.rfind(|file| !file.is_backup).unwrap_or(base);
            let is_last_forgotten = last.is_beyond_manifest && !last.path.exists();
            let is_ahead = last.data.changes != data.changes || is_last_forgotten;
            assert!((plan.warnings.is_empty() || is_ahead) && plan.gap.is_none(), "a false alarm: {plan:?}");
            for history in &restored.left_behind {
                let other =
                    self.destination.changes(&named(&history.backup, Some(RestoreTime::Latest))).unwrap();
                let missing = other.iter().filter(|change| !data.changes.contains(change)).count() as u64;
                let is_correct = |count| count == missing || (self.has_old_files && count > missing);
                assert!(history.changes.is_none_or(is_correct), "{history}, but {missing} are missing");
            }
        }
        Ok((restored, data))
    }

    /// Checks that a restore had a reason to stop, and that its remedies work.
    fn check_stop(&self, request: &Request, message: &str) {
        if self.has_lost_files {
            return;
        }
        let is_explicit = request.backup.is_some() || request.target_time().is_some();
        if message.contains("histories compete") {
            assert!(is_explicit || self.newest_data().len() > 1, "nothing competes: {message}");
        } else if message.contains("would discard") {
            let may_be_repeated = self.has_unrecorded_restore && request.target().is_rewind();
            assert!(may_be_repeated || self.repeats_rewind(request), "nothing is repeated: {message}");
        } else {
            let has_expired =
                request.backup.as_ref().is_some_and(|name| !self.destination.path(name).exists());
            // A renamed copy outlives the log files that follow it.
            let has_log_expired = is_explicit && message.contains("missing") && message.contains("-copy");
            assert!(
                has_expired || has_log_expired || message.contains("cannot be restored"),
                "{request:?}: {message}"
            );
        }
        if !is_explicit {
            let mut offered: Vec<_> =
                remedies(message).iter().map(|remedy| self.restore(remedy).unwrap().1.changes).collect();
            let mut expected: Vec<_> = self.newest_data().iter().map(|data| data.changes.clone()).collect();
            offered.sort();
            expected.sort();
            assert!(offered == expected || message.contains("the older histories"), "{message}");
        }
    }

    /// Restores `self.request`. If that stops, follows the remedies, as an administrator would. Returns `None` if no
    /// backup is left.
    fn recover(&mut self, remedy: usize) -> Option<Running<'a>> {
        let mut messages = Vec::new();
        for attempt in 0..MAX_RESTORE_ATTEMPTS {
            match self.restore(&self.request) {
                Ok((restored, data)) => {
                    return Some(self.start_restored(restored, data, &self.request.clone()));
                }
                Err(message) => {
                    let remedies = remedies(&message);
                    self.request =
                        remedies.get((remedy + attempt) % remedies.len().max(1)).cloned().unwrap_or_default();
                    messages.push(message);
                }
            }
        }
        assert!(self.newest_data().is_empty(), "the remedies lead to no data: {messages:#?}");
        None
    }

    fn start_restored(&mut self, restored: Restored, mut data: Data, request: &Request) -> Running<'a> {
        let minute = self.tick();
        if request.backup.is_some() || request.target_time().is_some() {
            let existing = self.files.iter().filter(|file| file.path.exists());
            let copied =
                (0..self.files.len()).filter(|at| self.copy_of(*at).exists()).map(|at| &self.files[at]);
            data.discarded.extend(existing.chain(copied).flat_map(|file| &file.data.changes));
            data.chosen_at = minute;
            data.rewinds.push((request.clone(), minute));
        }
        self.has_unrecorded_restore |= self.release == Release::WithoutHeaders;
        let room = Room::from_restore(self.destination, &self.label(), self.release, restored, minute);
        let mut running = Running { room, data, timeline: None, snapshot: None };
        self.start_saving(&mut running);
        running
    }

    /// Applies retention after the backup `newest` of `current`. Checks that everything remains recoverable, and that
    /// the backups from the room's own past are bounded.
    fn apply_retention(&self, keep: usize, newest: &str, current: &Data) {
        let before = self.recoverable_data();
        self.destination.apply_retention(keep, newest);
        let after = self.recoverable_data();
        for data in before {
            assert!(
                after.iter().any(|kept| kept.has_user_changes_of(data)),
                "the last copy was deleted: {data:?}"
            );
        }

        let label = |file| BackupName::parse(file).unwrap().label;
        let is_own_past = |at: &usize| {
            label(self.file_name(*at)) == label(newest)
                && current.has_user_changes_of(self.recoverable_from(*at))
        };
        let count = self.existing_backups().into_iter().filter(is_own_past).count();
        // Base backups have a separate limit. Files of release 0.5.0 cannot show that a rewind has lost nothing.
        let limit = if self.is_archived { 2 * keep } else { keep };
        let is_in_doubt = self.has_lost_files || (self.has_old_files && !current.rewinds.is_empty());
        assert!(count <= limit || is_in_doubt, "{count} backups remain with keep = {keep}");
    }

    /// Checks that the backup `newest` of `current` comes with a warning if the room lacks saved changes that no
    /// administrator has discarded.
    fn check_warning(&self, newest: &str, current: &Data) {
        let is_lost = |other: &Data| !current.covers(other) && !current.has_user_changes_of(other);
        let competing = Histories::new(&self.destination.inventory()).competing_with_backup(newest);
        assert!(
            self.has_lost_files || !competing.is_empty() || !self.newest_data().iter().any(is_lost),
            "no warning"
        );
    }

    fn lose(&mut self, is_backup: bool, choice: usize) {
        let existing: Vec<_> =
            self.files.iter().filter(|file| file.is_backup == is_backup && file.path.exists()).collect();
        if !existing.is_empty() {
            fs::remove_file(&existing[choice % existing.len()].path).unwrap();
            self.has_lost_files = true;
        }
    }

    /// Runs `steps`, and restores the newest data after each. Returns the room that serves the users afterwards.
    fn run_all(&mut self, mut running: Running<'a>, steps: Vec<Step>) -> Running<'a> {
        for step in steps {
            running = self.run(running, step);
            // A restore checks itself against the model, whether it succeeds or stops.
            drop(self.restore(&latest()));
        }
        running
    }

    /// Runs one step. Returns the room that serves the users afterwards.
    fn run(&mut self, mut running: Running<'a>, step: Step) -> Running<'a> {
        let backups = self.existing_backups();
        let pick_backup = |choice: usize| backups.get(choice % backups.len().max(1)).copied();
        match step {
            Step::Chat => self.chat(&mut running),
            Step::ChatWithoutUpload => self.change(&mut running),
            Step::Backup { keep } => {
                let name = self.back_up(&running);
                keep.inspect(|keep| self.apply_retention(*keep, &name, &running.data));
                assert!(self.destination.path(&name).exists());
                self.check_warning(&name, &running.data);
            }
            Step::Snapshot => running.snapshot = Some((running.room.snapshot_disks(), running.data.clone())),
            Step::RollBack => {
                if let Some((disks, data)) = running.snapshot.clone() {
                    running.room.roll_back(disks);
                    running.data = data;
                    return self.run(running, Step::NodeRestart);
                }
            }
            Step::NodeRestart => {
                running.room.restart(self.tick());
                self.start_saving(&mut running);
            }
            Step::KeyChange => {
                running.room.recipients = Some(self.destination.new_key());
                self.start_saving(&mut running);
            }
            Step::Disaster { remedy } => return self.recover(remedy).unwrap_or(running),
            Step::Rewind { is_by_name, choice } => {
                self.request = match pick_backup(choice).filter(|_| is_by_name) {
                    Some(at) => named(self.file_name(at), None),
                    None => at_minute(self.minute - i64::try_from(choice % 8).unwrap() * STEP_MINUTES),
                };
                return self.recover(choice).unwrap_or(running);
            }
            Step::RemoveSelectionFromManifest => self.request = latest(),
            Step::Drill { is_changed } => {
                let request = self.request.clone();
                if let Ok((restored, data)) = self.restore(&request) {
                    let mut drill = self.start_restored(restored, data, &request);
                    if is_changed {
                        self.chat(&mut drill);
                    }
                    self.back_up(&drill);
                }
            }
            Step::Wipe => return self.create_empty_room(),
            Step::CopyBackup(choice) => {
                if let Some(at) = pick_backup(choice) {
                    fs::copy(&self.files[at].path, self.copy_of(at)).unwrap();
                }
            }
            Step::OutdatedManifest if self.is_archived => {
                let outdated = running.room.timeline.clone().unwrap();
                self.chat(&mut running);
                self.files.last_mut().unwrap().is_beyond_manifest = true;
                outdated.save(&*self.destination.storage()).unwrap();
            }
            Step::LoseManifest if self.is_archived => {
                self.has_lost_files |= fs::remove_file(running.room.manifest_path()).is_ok();
            }
            Step::LoseBackup(choice) => self.lose(true, choice),
            Step::LoseLogFile(choice) => self.lose(false, choice),
            Step::LoseArchive => {
                self.has_lost_files |= fs::remove_dir_all(self.destination.path("log")).is_ok();
            }
            Step::OutdatedManifest | Step::LoseManifest => {}
        }
        running
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(48) })]

    #[test]
    fn every_restore_follows_the_rule(
        is_archived in prop::bool::weighted(0.8),
        shares_label in any::<bool>(),
        steps in (idle_steps(), steps(24), idle_steps()),
    ) {
        let destination = Destination::new();
        let mut life = Life::new(&destination, Release::Current, is_archived, shares_label);
        let running = life.create_empty_room();
        life.run_all(running, <[_; 3]>::from(steps).concat());
    }

    #[test]
    fn every_restore_follows_the_rule_across_an_upgrade(
        is_archived in prop::bool::weighted(0.8),
        shares_label in any::<bool>(),
        steps_before in prop::collection::vec(ordinary_step(), 1..12),
        steps_after in steps(10),
    ) {
        let destination = Destination::new();
        let mut life = Life::new(&destination, Release::WithoutHeaders, is_archived, shares_label);
        let running = life.create_empty_room();
        let mut running = life.run_all(running, steps_before);
        life.release = Release::Current;
        running.room.upgrade(life.tick());
        life.run_all(running, steps_after);
    }
}
