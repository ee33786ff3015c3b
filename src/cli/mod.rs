//! The entry point of the command line. It parses the arguments, dispatches to one module for each command,
//! and turns the result into an exit status.

mod alerts;
mod apply;
mod apps;
mod args;
mod audit;
mod binlog;
mod channel;
mod check;
mod client;
mod comparisons;
mod completions;
mod conflicts;
mod copy;
mod drain;
mod dump;
mod export;
mod feed;
mod global;
mod held;
mod home;
mod instance;
mod log;
mod man;
mod migrate;
mod node;
mod out;
mod ready;
mod repair;
mod status;
mod switchover;
mod text;
mod token;
mod verify;
mod wait;

use std::ffi::OsString;
use std::panic::{self, AssertUnwindSafe};
use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::{CommandFactory, Parser};
use weft_demo::DemoOptions;

use crate::admin::NodeVerb;
use crate::config::{Deployment, Instance};
use crate::error::Failure;
use crate::uninstall;
use crate::verify::pairs::primary_of;
use args::{Args, Command};

/// Runs the command line `arguments`, which start with the program's name, and returns the exit status.
pub fn main(arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    let arguments: Vec<OsString> = arguments.into_iter().collect();
    let args = match Args::try_parse_from(&arguments) {
        Ok(args) => args,
        Err(error) => return end_of_parsing(&error, &arguments),
    };
    let run = || crate::log::install(args.log.as_deref(), args.log_format).and_then(|()| run(args.command));
    // A panic exits with the documented status 1, instead of Rust's own status.
    let ended = panic::catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|_| {
        Err(Failure::Failed("internal error; please report this bug, with the message above".to_owned()))
    });
    match ended {
        Ok(status) => ExitCode::from(status),
        Err(failure) => {
            out::print_error(text::on_one_line(&failure.to_string()));
            ExitCode::from(failure.exit_status())
        }
    }
}

/// Runs the command on a runtime of its own. `Ok` holds the exit status.
fn run(command: Command) -> Result<u8, Failure> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().map_err(|error| {
        Failure::Failed(format!("cannot create the threads or sockets that weft needs: {error}"))
    })?;
    runtime.block_on(async {
        match command {
            Command::Node(args) => node::run(&args).await,
            Command::Check(check) => check::run(&check).await,
            Command::Status(status) => status::run(&status).await,
            Command::Ready(ready) => ready::run(&ready).await,
            Command::Apply(apply) => apply::run(&apply).await,
            Command::Export(args) => export::run(&args).await,
            Command::Channel(channel) => channel::run(&channel).await,
            Command::Feed(args) => feed::run(&args).await,
            Command::Held(held) => held::run(&held).await,
            Command::Migrate(args) => migrate::run(&args).await,
            Command::Home(args) => home::run(&args).await,
            Command::Instance(instance) => instance::run(&instance).await,
            Command::Wait(args) => wait::run(&args).await,
            Command::Switchover(args) => switchover::run(&args).await,
            Command::Conflicts(conflicts) => conflicts::run(&conflicts).await,
            Command::Alerts(args) => alerts::run(&args).await,
            Command::Audit(audit) => audit::run(&audit).await,
            Command::Log(log) => log::run(&log).await,
            Command::Drain(args) => drain::run(&args, NodeVerb::Drain).await,
            Command::Undrain(args) => drain::run(&args, NodeVerb::Undrain).await,
            Command::Verify(verify) => verify::run(&verify).await,
            Command::Copy(args) => copy::run(&args).await,
            Command::Repair(args) => repair::run(&args).await,
            Command::Token(args) => token::run(&args),
            Command::Completions(args) => completions::run(&args).await,
            Command::Man(args) => man::run(&args),
            Command::Uninstall(args) => {
                let deployment = Deployment::load(&args.config)?;
                let endpoint = primary_of(known_instance(&deployment, &args.instance)?).await?;
                let mut shown = Ok(());
                let done = uninstall::run(&endpoint, |report| shown = out::print(&report.lines())).await;
                done.map_err(|error| Failure::Failed(error.to_string()))?;
                shown.map(|()| 0)
            }
            Command::Demo(args) if args.web => weft_demo::web::serve(args.dir)
                .await
                .map(|()| 0)
                .map_err(|error| Failure::Failed(error.to_string())),
            Command::Demo(args) => {
                let options = DemoOptions { write_for: args.duration, directory: args.dir };
                let identical = if args.shards {
                    weft_demo::run_shards(&options).await
                } else {
                    weft_demo::run(&options).await
                };
                identical.map(|same| u8::from(!same)).map_err(|error| Failure::Failed(error.to_string()))
            }
        }
    })
}

/// Rejects an invalid name before it becomes part of a URL. `kind` says what it names, for the error message.
fn check_name(kind: &str, name: &str) -> Result<(), Failure> {
    let fits = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    if !name.is_empty() && name.chars().all(fits) {
        return Ok(());
    }
    Err(Failure::Usage(format!(
        "{name:?} is not a valid {kind} name; a name can contain only letters, digits, - and _"
    )))
}

/// Rejects an invalid full instance name before it becomes part of a URL.
fn check_instance(name: &str) -> Result<(), Failure> {
    match name.split_once('.') {
        Some((site, short)) if check_name("site", site).and(check_name("instance", short)).is_ok() => Ok(()),
        _ => Err(Failure::Usage(format!(
            "{name:?} is not an instance name; give the full name, such as sh.main"
        ))),
    }
}

/// Refuses an instance that the configuration does not have.
fn known_instance<'a>(deployment: &'a Deployment, name: &str) -> Result<&'a Instance, Failure> {
    if let Some(instance) = deployment.instances.get(name) {
        return Ok(instance);
    }
    let known: Vec<&str> = deployment.instances.keys().map(String::as_str).collect();
    Err(Failure::Usage(format!(
        "{} has no instance {name}; its instances are {}",
        deployment.file.display(),
        known.join(", ")
    )))
}

/// The command that the arguments start with, such as `weft held pass`.
fn named_command(arguments: &[OsString]) -> String {
    let root = Args::command();
    let mut command = &root;
    let mut names = vec!["weft"];
    for argument in arguments.iter().skip(1) {
        let Some(inner) = command.find_subcommand(argument) else { break };
        names.push(inner.get_name());
        command = inner;
    }
    names.join(" ")
}

/// Prints help or the version if they were requested. Any other parser error is a usage error with status 2.
fn end_of_parsing(error: &clap::Error, arguments: &[OsString]) -> ExitCode {
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => match out::raw(&error.render().to_string()) {
            Ok(()) => ExitCode::SUCCESS,
            Err(failure) => {
                out::print_error(&failure);
                ExitCode::from(failure.exit_status())
            }
        },
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            out::to_stderr(&error.render().to_string());
            ExitCode::from(2)
        }
        _ => {
            let text = error.render().to_string();
            let what = text.split("\n\nUsage:").next().unwrap_or(&text);
            let what = what.split("\n\nFor more information").next().unwrap_or(what);
            let what = text::on_one_line(what.trim_start_matches("error: "));
            out::print_error(format!("{what}; see {} --help", named_command(arguments)));
            ExitCode::from(2)
        }
    }
}
