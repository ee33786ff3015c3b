//! Implements `weft completions`, which prints shell completion scripts. The scripts call it again to fetch
//! the names of channels, feeds, instances and nodes from a node.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::{CommandFactory, FromArgMatches};
use clap_complete::Shell;
use weft_actors::status::StatusReport;
use weft_core::common::terminal_text::Lines;

use super::args::{AdminArgs, Args, CompletionsArgs};
use super::client::AdminClient;
use super::{check_instance, check_name, out};
use crate::error::Failure;

/// The timeout is short, because a user is waiting at the keyboard.
const REPLY_MAX: Duration = Duration::from_secs(1);
/// A placeholder for the word under the cursor.
const CURSOR: &str = "weft-cursor";

/// These snippets complete names before the generated script completes commands and options. The Bash snippet
/// splits the line itself, because Bash also splits words at colons.
const BASH: &str = r#"
_weft_names() {
    local line=${COMP_LINE:0:COMP_POINT} words
    read -ra words <<< "${line% *}"
    mapfile -t COMPREPLY < <(compgen -W "$("$1" completions bash -- "${words[@]}" 2>/dev/null)" -- "$2")
    [[ ${#COMPREPLY[@]} -gt 0 ]] || _weft "$@"
}
complete -F _weft_names -o bashdefault -o default weft
"#;
const ZSH: &str = r#"_weft() {
    local -a names=(${(f)"$($words[1] completions zsh -- "${(@)words[1,CURRENT-1]}" 2>/dev/null)"})
    compadd -a names && return
"#;
const FISH: &str = r#"function __fish_weft_names
    weft completions fish -- (commandline -opc) 2>/dev/null | string match -r '.+'
end
complete -c weft -f -n '__fish_weft_names >/dev/null' -a '(__fish_weft_names)'
complete -c weft -x -n '__fish_weft_names >/dev/null' -a '(__fish_weft_names)' -l from -l to -l right -l channel
"#;

/// Prints the script by which the shell completes `weft`, or the names that it asks for.
pub async fn run(args: &CompletionsArgs) -> Result<u8, Failure> {
    if !args.typed.is_empty() {
        let mut lines = Lines::default();
        // Only valid names are printed, because the shell expands what it receives.
        let is_name = |name: &String| check_name("", name).is_ok() || check_instance(name).is_ok();
        names(&args.typed).await.into_iter().flatten().filter(is_name).for_each(|name| lines.add(name));
        return out::print(&lines).map(|()| 0);
    }
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut Args::command(), "weft", &mut script);
    let script = String::from_utf8_lossy(&script);
    out::raw(&match args.shell {
        Shell::Bash => format!("{script}{BASH}"),
        Shell::Zsh => script.replacen("_weft() {\n", ZSH, 1),
        Shell::Fish => format!("{script}{FISH}"),
        _ => script.into_owned(),
    })?;
    Ok(0)
}

/// Fetches the channels, feeds, instances or nodes that may follow, from the node that the typed command
/// would call. Returns `None` if no name can follow, or if the node does not respond.
async fn names(typed: &[String]) -> Option<BTreeSet<String>> {
    let words = typed.iter().map(String::as_str).chain([CURSOR]);
    let all = Args::command().ignore_errors(true).try_get_matches_from(words).ok()?;
    let (command, given) = all.subcommand()?;
    let given = given.subcommand().map_or(given, |(_, of_verb)| of_verb);
    let is_at_cursor = |id: &&clap::Id| {
        given.try_get_one::<String>(id.as_str()).is_ok_and(|word| word.is_some_and(|word| word == CURSOR))
    };
    let pick: fn(StatusReport) -> BTreeSet<String> = match (command, given.ids().find(is_at_cursor)?.as_str())
    {
        ("channel", "name") | (_, "channel") => {
            |report| report.channels.into_iter().map(|one| one.name).collect()
        }
        ("feed", "feed") => |report| report.feeds.into_iter().map(|one| one.name).collect(),
        ("instance", "name")
        | ("wait", "from" | "to")
        | ("channel" | "copy", "to")
        | (_, "instance" | "right") => |report| {
            let ends = report.channels.into_iter().flat_map(|one| [one.from, one.to]);
            ends.chain(report.sources.into_iter().map(|one| one.instance)).collect()
        },
        ("drain" | "undrain", "node") | ("node", "id") => {
            |report| report.nodes.into_iter().map(|one| one.id).collect()
        }
        _ => return None,
    };
    // Commands that work on a file ask no node.
    given.try_get_one::<String>("admin").ok()??;
    let client = AdminClient::new(&AdminArgs::from_arg_matches(given).ok()?).ok()?;
    client.ask(client.get("/v1/status").timeout(REPLY_MAX)).await.ok().map(pick)
}
