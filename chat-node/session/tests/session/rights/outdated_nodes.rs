//! Runs in which the nodes have different revisions of the settings, and different account files. The model knows only
//! the administrator's latest files, so these runs pass only if outdated files make no difference.

use super::{
    Results, STORIES_PER_SEED,
    generator::Story,
    run::{Run, Setup, Violation},
    seeds, shards,
    steps::{
        Action, Change, DECLARED, Device, MANAGED, MANAGED_ACCOUNTS, Moderation, Name, Proof, Setting,
        SignIn, Step,
    },
};
use crate::harness::random::Seeded;

const SUBJECT: Name = MANAGED_ACCOUNTS[1];
const MODERATOR: Device = Device(1);

#[test]
fn outdated_files_grant_nothing_and_delay_nothing() {
    let mut results = Results::default();
    for seed in seeds() {
        for number in (seed * STORIES_PER_SEED..).take(STORIES_PER_SEED as usize / 2) {
            let mut story = Story::new(number);
            let mut run = new_run(shards(seed), story.channel);
            let result = run_with_outdated_nodes(&mut run, &mut story, Seeded::new(number));
            results.add(seed, run, result);
        }
    }
    let cases = ["Connection", "ServerOperator", "Rank", "Membership", "DeviceToken"];
    results.assert_success(cases.map(|right| format!("AdministerOnOtherNode ends {right}")).to_vec());
}

#[test]
fn a_removed_channel_operator_cannot_return_through_an_outdated_node() {
    let setting = Setting::ChannelOperator(DECLARED, SUBJECT);
    let subject = Device(2);
    assert_story(&[
        Step::connect(MODERATOR, MANAGED, Some(MANAGED)),
        Step::By(MODERATOR, Action::Join(DECLARED, None)),
        Step::By(MODERATOR, Action::Moderate(DECLARED, Moderation::InviteOnly(true))),
        Step::Administer(Change::Set(setting)),
        Step::connect(subject, SUBJECT, Some(SUBJECT)),
        Step::By(subject, Action::Join(DECLARED, None)),
        Step::AdministerOnOtherNode(Change::Unset(setting)),
        Step::By(subject, Action::Join(DECLARED, None)),
        Step::By(MODERATOR, Action::Say(DECLARED)),
    ]);
}

#[test]
fn an_outdated_node_admits_no_guests_to_a_closed_room() {
    assert_story(&[
        Step::connect(Device(1), "gus", None),
        Step::AdministerOnOtherNode(Change::Set(Setting::Required)),
        Step::connect(Device(2), "ida", None),
        Step::Restart,
        Step::connect(Device(3), "joe", None),
    ]);
}

#[test]
fn rights_end_while_no_node_has_the_latest_revision() {
    let (guest, subject) = (Device(2), Device(3));
    assert_story(&[
        Step::connect(MODERATOR, MANAGED, Some(MANAGED)),
        Step::By(MODERATOR, Action::Join(DECLARED, None)),
        Step::By(MODERATOR, Action::Moderate(DECLARED, Moderation::InviteOnly(true))),
        Step::Administer(Change::Set(Setting::ServerOperator(SUBJECT))),
        Step::connect(guest, "gus", None),
        Step::By(guest, Action::OperWithPassword(SUBJECT)),
        Step::By(guest, Action::Join(DECLARED, None)),
        Step::connect(subject, SUBJECT, Some(SUBJECT)),
        Step::By(subject, Action::LoseConnection),
        Step::AdministerOnOtherNode(Change::Set(Setting::Allow)),
        Step::StopOtherNode,
        Step::Administer(Change::Suspend(SUBJECT)),
        Step::By(MODERATOR, Action::Say(DECLARED)),
        Step::Resume(subject),
    ]);
}

#[test]
fn outdated_account_files_do_not_unlock_a_removed_account() {
    let with_token = |device| Step::Connect {
        device: Device(device),
        nick: SUBJECT,
        sign_in: Some(SignIn(SUBJECT, Proof::DeviceToken(Device(1)))),
    };
    assert_story(&[
        Step::connect(Device(1), SUBJECT, Some(SUBJECT)),
        Step::AdministerOnOtherNode(Change::Lock(SUBJECT)),
        Step::StopOtherNode,
        Step::ResumeWindowPasses,
        with_token(2),
        Step::Restart,
        Step::StartOutdatedNode { changes_ago: 1 },
        Step::connect(Device(3), SUBJECT, Some(SUBJECT)),
        with_token(5),
        // Reverting the removal needs only one node with the new files.
        Step::AdministerOnOtherNode(Change::Unlock(SUBJECT)),
        Step::connect(Device(6), SUBJECT, Some(SUBJECT)),
    ]);
}

fn new_run(shards: u16, channel: Name) -> Run {
    Run::new(Setup { shards, awaits_upgrade: false, watched_channel: Some(channel), has_revisions: true })
}

fn assert_story(steps: &[Step]) {
    let mut run = new_run(1, DECLARED);
    for (index, step) in steps.iter().enumerate() {
        if let Err(Violation { rule, details }) = run.execute_and_check_history(*step) {
            panic!("\"{rule}\" fails after {step:?}: {details}\n{}", run.clients.sent.join("\n"));
        }
        assert_eq!(run.steps.len(), index + 1, "the model does not define {step:?}");
    }
}

/// Runs a story in which most changes reach only the other node, and nodes with earlier files start in between.
fn run_with_outdated_nodes(run: &mut Run, story: &mut Story, mut random: Seeded) -> Result<(), Violation> {
    while let Some(steps) = story.next_scene(&run.model) {
        for step in steps {
            let Step::Administer(change) = step else {
                run.execute_and_check_history(step)?;
                continue;
            };
            let [placement, sequel, age] = random_bytes(&mut random);
            run.execute_and_check_history(if placement % 4 == 0 {
                step
            } else {
                Step::AdministerOnOtherNode(change)
            })?;
            match sequel % 3 {
                0 => run.execute_and_check_history(Step::StopOtherNode)?,
                1 => run.execute_and_check_history(Step::StartOutdatedNode {
                    changes_ago: 1 + usize::from(age % 3),
                })?,
                _ => {}
            }
        }
    }
    run.read_all()
}

fn random_bytes(random: &mut impl chat_session::Random) -> [u8; 3] {
    let mut bytes = [0; 3];
    random.fill(&mut bytes);
    bytes
}
