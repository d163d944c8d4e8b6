//! The `chat-node` program.

/// Messages are allocated in one thread and freed in another, and many live for a long time. With
/// the C library's allocator, that would take much of a worker's time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    chat_node::configure_allocator();
    chat_node::cli::run()
}
