//! Implements `weft man`, which generates a man page for each command from its `--help` text.

use std::path::Path;
use std::{fs, io};

use clap::{Command, CommandFactory};
use clap_mangen::Man;
use clap_mangen::roff::{Roff, roman};
use weft_core::common::terminal_text::Lines;

use super::args::{Args, ManArgs};
use super::out;
use crate::error::Failure;

pub fn run(args: &ManArgs) -> Result<u8, Failure> {
    let count = write_all(&args.dir).map_err(|error| {
        Failure::Failed(format!(
            "cannot write man pages to {}: {error}; give a writable directory with --dir",
            args.dir.display()
        ))
    })?;
    let dir = args.dir.display();
    out::print(&Lines::of(format!(
        "wrote {count} man pages to {dir}; to read one, run man -l {dir}/weft.1"
    )))?;
    Ok(0)
}

/// Writes all pages into the directory, creating it if necessary, and returns their number.
fn write_all(directory: &Path) -> io::Result<usize> {
    fs::create_dir_all(directory)?;
    let mut program = Args::command().disable_help_subcommand(true);
    program.build();
    let mut left = vec![program];
    let mut count = 0;
    while let Some(command) = left.pop() {
        left.extend(command.get_subcommands().cloned());
        let man =
            Man::new(command.clone()).manual("Weft").source(concat!("weft ", env!("CARGO_PKG_VERSION")));
        fs::write(directory.join(man.get_filename()), page(&man, &command)?)?;
        count += 1;
    }
    Ok(count)
}

fn page(man: &Man, command: &Command) -> io::Result<Vec<u8>> {
    let mut page = Vec::new();
    man.render_title(&mut page)?;
    man.render_name_section(&mut page)?;
    man.render_synopsis_section(&mut page)?;
    man.render_description_section(&mut page)?;
    man.render_options_section(&mut page)?;
    if command.has_subcommands() {
        man.render_subcommands_section(&mut page)?;
    }
    let text = command.get_after_help().map(ToString::to_string).unwrap_or_default();
    text.split("\n\n")
        .filter(|paragraph| !paragraph.is_empty())
        .try_for_each(|paragraph| section(paragraph).to_writer(&mut page))?;
    Ok(page)
}

/// Turns a paragraph of help text into an EXAMPLE, EXIT STATUS or NOTES section, depending on how it begins.
fn section(paragraph: &str) -> Roff {
    let mut roff = Roff::new();
    if let Some(example) = paragraph.strip_prefix("Example:\n") {
        roff.control("SH", ["EXAMPLE"]).control("nf", []);
        example.lines().for_each(|line| {
            roff.text([roman(line.trim())]);
        });
        roff.control("fi", []);
    } else if let Some(statuses) = paragraph.strip_prefix("Exit status: ") {
        roff.control("SH", ["EXIT STATUS"]).text([roman(statuses)]);
    } else {
        roff.control("SH", ["NOTES"]).text([roman(paragraph)]);
    }
    roff
}
