//! Push services that hang, fail or redirect.

use std::time::{Duration, Instant};

use super::*;

#[test]
#[ignore = "slow"]
fn a_hanging_service_delays_nothing_else_and_its_queue_is_bounded() {
    const QUEUE_CAPACITY: usize = 100;
    const OVERFLOW: usize = 5;
    let [hanging_service, working_service] = [(); 2].map(|()| PushService::start());
    let [hanging, working] = [&hanging_service, &working_service].map(|service| service.device("phone"));
    let (room, mut ann) = Standalone::start(&hanging_service.push_yaml_with(&[&working_service], ""));
    create_subscriber(&room.node, "bob", &[&hanging, &working]);
    hanging.set_behavior(Behavior::Hang);
    say(&mut ann, "bob", "in flight");
    hanging.wait_for_requests(1);
    working.wait_for_message(&say(&mut ann, "bob", "queued"));

    // If each message or push waited for a request to time out, the waits below would time out too.
    let flood: Vec<_> = (1..QUEUE_CAPACITY + OVERFLOW).map(|n| format!("@bob {n}")).collect();
    let mut last_msgid = String::new();
    for burst in flood.chunks(QUEUE_CAPACITY / 2) {
        for text in burst {
            last_msgid = say(&mut ann, "#lounge", text);
        }
        working.wait_for_message(&last_msgid);
    }
    assert_eq!(working.take_texts()[2..], flood);
    room.node.wait_for_metric(&result_metric("queue_full"), OVERFLOW as f64);

    // The flood has displaced only its own oldest messages.
    hanging.set_behavior(Behavior::Accept);
    hanging.wait_for_message(&last_msgid);
    let texts = hanging.take_texts();
    assert_eq!(texts[..2], ["in flight", "queued"]);
    assert_eq!(texts[2..], flood[OVERFLOW..]);
    assert!(!room.node.log_output().contains(&hanging.path), "the log reveals an endpoint");
}

#[test]
#[ignore = "slow"]
fn a_push_is_retried_with_backoff_unless_its_message_is_redacted() {
    let service = PushService::start();
    let [unavailable, throttled, cyds_phone] =
        ["unavailable", "throttled", "cyd"].map(|name| service.device(name));
    let (room, mut ann) = start_room(&service, "");
    create_subscriber(&room.node, "bob", &[&unavailable, &throttled]);
    create_subscriber(&room.node, "cyd", &[&cyds_phone]);
    unavailable.set_behavior(Behavior::Reject(503));
    cyds_phone.set_behavior(Behavior::Reject(503));
    throttled.set_behavior(Behavior::Throttle(600));

    let sent_at = Instant::now();
    let retried = say(&mut ann, "bob", "retried");
    let redacted = say(&mut ann, "#lounge", "@cyd redacted");
    cyds_phone.wait_for_requests(1);
    redact(&mut ann, "#lounge", &redacted);
    unavailable.wait_for_requests(2);
    unavailable.set_behavior(Behavior::Accept);
    unavailable.wait_for_message(&retried);
    assert!(sent_at.elapsed() >= Duration::from_secs(1 + 2), "the delay did not double");
    throttled.wait_for_requests(1);
    assert_eq!(throttled.request_count(), 1, "Retry-After was ignored");
    assert!(room.node.metric("chat_push_retries_total") >= 2.0);

    room.node.wait_for_metric(&result_metric("cancelled"), 1.0);
    cyds_phone.set_behavior(Behavior::Accept);
    cyds_phone.wait_for_message(&say(&mut ann, "#lounge", "@cyd corrected"));
    assert_eq!(cyds_phone.take_texts(), ["@cyd corrected"]);
}

#[test]
fn a_redirect_is_not_followed_even_to_an_allowed_host() {
    let [service, destination] = [(); 2].map(|()| PushService::start());
    let phone = service.device("phone");
    phone.set_behavior(Behavior::Redirect(destination.device("phone").endpoint));
    let (room, mut ann) = Standalone::start(&service.push_yaml_with(&[&destination], ""));
    create_subscriber(&room.node, "bob", &[&phone]);
    say(&mut ann, "bob", "redirected");
    wait_until("the push has failed", || {
        assert_eq!(destination.connection_count(), 0);
        room.node.metric(&result_metric("failed")) == 1.0
    });
    assert_eq!(phone.request_count(), 1);
}

#[test]
fn the_reason_for_a_rejection_is_logged_without_the_endpoint() {
    let service = PushService::start();
    let phone = service.device("phone");
    phone.set_behavior(Behavior::Forbid(format!(r#"{{"reason":"BadJwtToken","path":"{}"}}"#, phone.path)));
    let (room, mut ann) = start_room(&service, "");
    create_subscriber(&room.node, "bob", &[&phone]);
    say(&mut ann, "bob", "rejected");
    wait_until("the reason is logged", || room.node.log_output().contains("BadJwtToken"));
    assert!(!room.node.log_output().contains(&phone.path), "the log reveals an endpoint");
}
