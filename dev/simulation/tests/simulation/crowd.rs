//! Checks that all clients reconnect within seconds after a room loses a node, without a reconnect storm.

#[test]
fn clients_reconnect_without_a_storm() {
    chat_simulation::crowd::check().unwrap();
}

#[cfg(feature = "mutations")]
#[test]
fn every_reconnect_storm_bug_is_caught() {
    for (name, mutation) in chat_simulation::mutations::STORM_MUTATIONS {
        assert!(
            chat_simulation::mutations::check_storm_with_mutation(mutation).is_err(),
            "this bug was not caught: {name}"
        );
    }
}
