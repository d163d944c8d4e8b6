//! Runs experiments with real chat nodes, and checks what they report about faults of a known size.

use std::{
    fs,
    io::{BufRead, BufReader},
    os::unix::fs::PermissionsExt,
    path::Path,
    process::{Command, Stdio},
    thread::sleep,
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;

/// The mode of a room that needs no store, and can have a single node.
const STANDALONE: &str = "{stateful: {tolerate: {nodeFailures: 0}}}";

/// A finished `chatctl experiment run`.
struct Outcome {
    directory: TempDir,
    exit_code: Option<i32>,
    summary: String,
}

impl Outcome {
    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.directory.path().join("experiment").join(file)).unwrap()
    }

    fn results(&self) -> Value {
        serde_json::from_str(&self.read("results.json")).unwrap()
    }

    /// Returns a metric of the first run.
    fn metric(&self, pointer: &str) -> f64 {
        let value = self.results()["runs"][0]["summary"].pointer(pointer).and_then(Value::as_f64);
        value.unwrap_or_else(|| panic!("{pointer} has no value:\n{}", self.summary))
    }
}

/// Runs an experiment with the given fields of its spec. One second after the start of the first run, calls `inject`
/// with the process of the first node. Nodes whose `maxConnections` is 13 fail to start.
fn run(spec: &str, inject: impl FnOnce(Pid)) -> Outcome {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    let manifest = "apiVersion: chatroom.dev/v1alpha1\nkind: ChatExperiment\nmetadata: {name: test}\nspec:";
    fs::write(path("test.yaml"), format!("{manifest} {{{spec}}}\n")).unwrap();
    let node = Path::new(env!("CARGO_BIN_EXE_chatctl")).with_file_name("chat-node");
    let wrapper = format!(
        "#!/bin/sh\ngrep -q 'maxConnections: 13$' \"$2\" && echo 'no such luck' >&2 && exit 9\n\
         echo $$ >> pids\nexec '{}' \"$@\"\n",
        node.display()
    );
    fs::write(path("node"), wrapper).unwrap();
    fs::set_permissions(path("node"), fs::Permissions::from_mode(0o755)).unwrap();
    let mut chatctl = Command::new(env!("CARGO_BIN_EXE_chatctl"))
        .current_dir(directory.path())
        .args(["experiment", "run", "test.yaml", "--chat-node", "node"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut progress = BufReader::new(chatctl.stderr.take().unwrap()).lines().map(Result::unwrap);
    assert!(progress.any(|line| line.contains("nodes serving")), "no run has started");
    let pids = fs::read_to_string(path("pids")).unwrap();
    inject(Pid::from_raw(pids.lines().next().unwrap().parse().unwrap()).unwrap());
    let errors: Vec<String> = progress.collect();
    let output = chatctl.wait_with_output().unwrap();
    let summary = String::from_utf8_lossy(&output.stdout).into_owned() + &errors.join("\n");
    Outcome { directory, exit_code: output.status.code(), summary }
}

/// Returns the fields of a spec with a constant load of 30 clients, 10 of which write twice per second.
fn constant_load(seconds: u32, mode: &str) -> String {
    format!(
        "room: {{mode: {mode}, node: {{maxConnections: 100}}}}, load: {{start: 30, channelSize: 3, \
         messagesPerSecond: 2, stages: [{{duration: {seconds}s, target: 30}}]}}"
    )
}

/// Stops `node` for at least `seconds`, and returns the actual duration in seconds.
fn stall(node: Pid, seconds: u64) -> f64 {
    let start = Instant::now();
    kill_process(node, Signal::STOP).unwrap();
    sleep(Duration::from_secs(seconds));
    kill_process(node, Signal::CONT).unwrap();
    start.elapsed().as_secs_f64()
}

#[test]
#[ignore = "needs the chat-node binary"]
fn a_stall_shows_in_the_latency_and_crosses_a_threshold() {
    let spec = constant_load(20, STANDALONE)
        + ", slo: {acknowledgedWithinMilliseconds: 1000}, thresholds: [{figure: p99Ms, max: 1000}], \
           arms: [{name: one, room: {replicas: 1}}]";
    let mut stall_seconds = 0.0;
    let outcome = run(&spec, |node| stall_seconds = stall(node, 8));
    assert_eq!(outcome.exit_code, Some(3), "{}", outcome.summary);
    // A message is due within half a second of the stall's start. The clients then need some time to reconnect.
    let expected = stall_seconds - 0.6..stall_seconds + 8.0;
    assert!(expected.contains(&(outcome.metric("/p99Ms") / 1e3)), "{}", outcome.summary);
    assert!(expected.contains(&outcome.metric("/longestWritePauseSeconds")), "{}", outcome.summary);
    assert!(outcome.metric("/slo/missedPercent") >= 30.0, "{}", outcome.summary);
    assert_eq!((outcome.metric("/lostMessages"), outcome.metric("/unacknowledgedMessages")), (0.0, 0.0));

    let samples = outcome.read("samples.csv");
    let column = |row: &str, index: usize| row.split(',').nth(index).unwrap().parse::<f64>().unwrap();
    let stalled = samples.lines().skip(1).filter(|row| (5.0..8.5).contains(&column(row, 2)));
    let latencies: Vec<f64> = stalled.map(|row| column(row, 9)).collect();
    assert!(!latencies.is_empty() && latencies.iter().all(|p99_ms| *p99_ms > 1_000.0), "{samples}");
}

#[test]
#[ignore = "needs the chat-node binary"]
fn a_node_that_stalls_at_the_end_loses_no_message() {
    let spec = constant_load(4, "{stateful: {}}") + ", arms: [{name: three, room: {replicas: 3}}]";
    let outcome = run(&spec, |node| {
        stall(node, 7);
    });
    assert_eq!(outcome.exit_code, Some(0), "{}", outcome.summary);
    assert_eq!((outcome.metric("/lostMessages"), outcome.metric("/duplicatedMessages")), (0.0, 0.0));
}

#[test]
#[ignore = "needs the chat-node binary"]
fn an_exited_node_is_restarted_and_a_failed_arm_spares_the_others() {
    let spec = constant_load(6, STANDALONE)
        + ", arms: [{name: exits, room: {replicas: 1}}, {name: broken, room: {replicas: 1, node: {maxConnections: 13}}}, \
           {name: last, room: {replicas: 1, node: {resources: {limits: {memory: 8Mi}}}}}]";
    let outcome = run(&spec, |node| kill_process(node, Signal::KILL).unwrap());
    let (results, summary) = (outcome.results(), &outcome.summary);
    assert_eq!(outcome.exit_code, Some(1), "{summary}");
    assert_eq!([&results["runs"][0]["arm"], &results["runs"][1]["arm"]], ["exits", "last"], "{summary}");
    assert_eq!((outcome.metric("/unacknowledgedMessages"), outcome.metric("/lostMessages")), (0.0, 0.0));
    for fact in ["Chat nodes exited 1 time(s)", "no such luck", "ignores room.node.resources.limits.memory"] {
        assert!(summary.contains(fact), "{fact}:\n{summary}");
    }
}
