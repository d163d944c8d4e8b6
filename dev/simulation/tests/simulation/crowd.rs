//! Checks that all clients reconnect within seconds after a room loses a node, without a reconnect storm.

#[test]
fn a_crowd_returns_without_a_storm() {
    chat_simulation::crowd::check().unwrap();
}

#[cfg(feature = "mutations")]
#[test]
fn every_cause_of_a_storm_is_found() {
    for (name, mutation) in chat_simulation::mutations::STORMS {
        assert!(chat_simulation::mutations::storm_with(mutation).is_err(), "this bug was not caught: {name}");
    }
}
