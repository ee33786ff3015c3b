//! Implements `weft check`, which runs the checks of `crate::check` against the configured databases and
//! prints the findings.

use weft_core::common::terminal_text::Lines;
use weft_mysql::schema;

use super::args::CheckArgs;
use super::out;
use crate::check::{self, Finding, Level};
use crate::config::Deployment;
use crate::error::Failure;
use crate::phrases::counted;

pub async fn run(args: &CheckArgs) -> Result<u8, Failure> {
    let Some(config) = args.config.as_ref().filter(|_| !args.print_schema) else {
        return schema::statements().try_for_each(|one| out::raw(&format!("{one};\n"))).map(|()| 0);
    };
    let deployment = Deployment::load(config)?;
    if let Some(site) = &args.site
        && !deployment.sites.contains(site)
    {
        let known = deployment.sites.join(", ");
        let file = deployment.file.display();
        return Err(Failure::Usage(format!("{file} has no site {site}; its sites are {known}")));
    }
    let mut findings = check::run_with_advice(&deployment, args.site.as_deref()).await?;
    let accepted = findings.iter_mut().filter(|finding| args.accept.iter().any(|code| code == finding.code));
    accepted.for_each(|finding| finding.level = Level::Warning);
    findings.sort_by_key(|finding| finding.level);
    match args.json {
        true => {
            out::raw(&(serde_json::to_string_pretty(&findings).expect("findings are plain data") + "\n"))?;
        }
        false => out::print(&lines(&findings))?,
    }
    let errors = findings.iter().any(|finding| finding.level == Level::Error);
    Ok(u8::from(errors))
}

/// Formats one line for each finding, and a summary.
fn lines(findings: &[Finding]) -> Lines {
    let mut lines = Lines::default();
    findings.iter().for_each(|finding| lines.add(finding));
    let errors = findings.iter().filter(|finding| finding.level == Level::Error).count();
    lines.add(match (errors, findings.iter().filter(|finding| finding.level != Level::Note).count()) {
        (0, 0) => "ready".to_owned(),
        (0, warnings) => format!("ready, with {}", counted(warnings, "warning")),
        (errors, all) => {
            format!("not ready: {}, {}", counted(errors, "error"), counted(all - errors, "warning"))
        }
    });
    lines
}
