//! The entry point of the `weft` binary. It tunes the memory allocator, and runs the command line.

use std::process::ExitCode;

fn main() -> ExitCode {
    // SAFETY: this is the first thing that the process does.
    unsafe { weft::memory::give_back_large_blocks() };
    weft::cli::main(std::env::args_os())
}
