//! Probes for a target whose account may not apply row events. Rows are then applied as SQL statements, which
//! is merely slower unless they fire a trigger.

use weft_core::common::flavour::Flavour;
use weft_mysql::grants::Grants;

use super::{CheckedDirection, CheckedInstance};
use crate::check::facts::{InstanceFacts, TableFacts};
use crate::check::finding::Finding;

/// The privileges that an instance's writing account lacks.
struct DeniedReplay<'a> {
    instance: &'a str,
    writer: &'a Grants,
    lacking: Vec<&'static str>,
}

impl<'a> DeniedReplay<'a> {
    fn at(facts: &'a InstanceFacts) -> Option<DeniedReplay<'a>> {
        let writer = facts.apply_grants.as_ref().unwrap_or(&facts.grants);
        let mut lacking = facts.dialect().replay_privileges().to_vec();
        lacking.retain(|privilege| !writer.everywhere(privilege));
        (!lacking.is_empty()).then_some(DeniedReplay { instance: &facts.instance, writer, lacking })
    }

    fn what(&self, effect: &str) -> String {
        format!(
            "the account {} lacks {}, so Weft applies rows as SQL statements instead of row events. {effect}",
            self.writer.account,
            self.lacking.join(" and ")
        )
    }

    fn grant(&self) -> String {
        format!("GRANT {} ON *.* TO {}", self.lacking.join(", "), self.writer.account)
    }

    fn error(&self, effect: &str, alternative: &str) -> Finding {
        let fix = format!("{}; if you cannot grant that, {alternative}", self.grant());
        Finding::error("grant-replay", self.instance, self.what(effect), fix)
    }
}

pub(super) fn denied(subject: &CheckedInstance<'_>) -> Option<Finding> {
    let facts = subject.facts;
    let denied = DeniedReplay::at(facts).filter(|_| subject.is_target)?;
    let mut written: Vec<&TableFacts> = Vec::new();
    for channel in &subject.channels {
        if channel.directions.iter().any(|direction| direction.to == facts.instance) {
            written.extend(facts.chosen(&channel.tables_at(&facts.instance)));
        }
    }
    if let Some(table) = written.iter().find(|table| !table.triggers.is_empty()) {
        let effect = format!(
            "These fire the triggers of tables such as {} ({}), although the source's triggers have already run",
            table.name,
            table.triggers.join(", ")
        );
        let alternative = "drop the triggers. If they may fire for replicated rows, suppress this error with --accept \
                           grant-replay";
        return Some(denied.error(&effect, alternative));
    }
    // MariaDB shows a table's triggers to every account that may write to it.
    let is_mysql = facts.dialect().flavour() == Flavour::MySql;
    if let Some(table) =
        written.iter().find(|table| is_mysql && !denied.writer.on_table("TRIGGER", &table.name))
    {
        let effect = format!(
            "These fire triggers, and the account cannot see whether tables such as {} have any",
            table.name
        );
        return Some(denied.error(&effect, "grant it TRIGGER on the replicated schemas"));
    }
    let what = denied.what("That is slower, and the direction stops if a table gets a trigger");
    Some(Finding::warning("grant-replay", &facts.instance, what, denied.grant()))
}

/// Triggers that the target does not have yet, and that `stored_objects = true` would create there.
pub(super) fn replicated_triggers(link: &CheckedDirection<'_>) -> Vec<Finding> {
    let Some(denied) = DeniedReplay::at(link.to).filter(|_| link.channel.stored_objects) else {
        return Vec::new();
    };
    let with_triggers = |facts: &InstanceFacts| {
        let mut tables = facts.chosen(&link.channel.tables_at(&facts.instance));
        tables.find(|table| !table.triggers.is_empty()).map(|table| table.name.clone())
    };
    let (Some(table), None) = (with_triggers(link.from), with_triggers(link.to)) else { return Vec::new() };
    let effect =
        format!("These would fire the triggers of tables such as {table} again, once they are replicated");
    vec![denied.error(&effect, "set stored_objects = false").of_channel(&link.channel.name)]
}
