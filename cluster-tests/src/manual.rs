//! Reads examples from the manual, so that tests run them exactly as they are written.

use std::process::Command;

/// The first fenced code block of the page that contains `text`, without its indentation.
///
/// # Panics
/// The page has no such block.
pub fn code_block(page: &str, text: &str) -> String {
    let mut blocks = page.split("```").skip(1).step_by(2);
    let block =
        blocks.find(|block| block.contains(text)).unwrap_or_else(|| panic!("no code block contains {text}"));
    // The first line names the block's language.
    block.trim_end().lines().skip(1).map(|line| format!("{}\n", line.trim())).collect()
}

/// A shell function of this name that runs the command.
pub fn shell_function(name: &str, command: &Command) -> String {
    let variables =
        command.get_envs().filter_map(|(name, value)| Some(format!("{}={:?}", name.display(), value?)));
    let words =
        std::iter::once(command.get_program()).chain(command.get_args()).map(|word| format!("{word:?}"));
    format!("{name}() {{ env {} \"$@\"; }}\n", variables.chain(words).collect::<Vec<_>>().join(" "))
}
