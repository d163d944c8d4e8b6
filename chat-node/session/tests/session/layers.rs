//! Checks that the dependencies between the session layer's modules point one way.

/// The modules in the order of their dependencies. Outside tests, a module may use only those before it.
const LAYERS: &[&str] = &[
    // Types and functions without state.
    "fixed_limits",
    "types",
    "token",
    "close",
    "nicks",
    "service",
    "sign_in_rules",
    "config",
    "display_names",
    "lines",
    // The state that components share.
    "rate_limits",
    "room",
    "audit",
    "log",
    "connection",
    "clients",
    // The components.
    "files",
    "hooks",
    "history",
    "sign_in",
    "monitors",
    "commands",
    "delivery",
    "registration",
    "push",
    "relocation",
    "resume",
    // The interface to the I/O layer.
    "worker",
    "background_jobs",
];

#[test]
fn modules_use_only_the_layers_before_them() {
    layering::assert_order(env!("CARGO_MANIFEST_DIR"), LAYERS);
}
