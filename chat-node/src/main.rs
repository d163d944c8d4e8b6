//! Entry point of the `chat-node` binary.

/// The global allocator, mimalloc.
///
/// Messages are allocated on one thread and freed on another, and many are long-lived. With the libc
/// allocator, this pattern would take a large share of a worker's CPU time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    chat_node::configure_allocator();
    chat_node::cli::run()
}
