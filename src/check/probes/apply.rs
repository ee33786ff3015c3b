//! Probes for the server settings that prevent or endanger writing to a target.

use super::{CheckedInstance, PERSIST};
use crate::check::finding::Finding;

/// The minimum `max_allowed_packet` of a target, in bytes. Smaller batches would be inefficient.
const PACKET_BYTES_MIN: u64 = 4 << 20;

pub(super) fn read_only(subject: &CheckedInstance<'_>) -> Vec<Finding> {
    let facts = subject.facts;
    if !subject.is_target || facts.takes_weft_writes() {
        return Vec::new();
    }
    let what = "the server is read-only. Weft does not write to a read-only server, even if its account has the \
         privilege to do so";
    let fix = "SET GLOBAL read_only = OFF; if this server is a replica, put its primary in the instance's url \
         instead";
    vec![Finding::error("read-only", &facts.instance, what, fix)]
}

/// Finds the replica settings that change the effect of row events.
pub(super) fn unsafe_replica_settings(subject: &CheckedInstance<'_>) -> Vec<Finding> {
    let facts = subject.facts;
    let mut findings = Vec::new();
    if !subject.is_target {
        return findings;
    }
    if facts.variable("slave_exec_mode").eq_ignore_ascii_case("IDEMPOTENT") {
        let what = "the server uses slave_exec_mode = IDEMPOTENT, so it would silently overwrite rows that \
             conflict with a replicated change";
        let fix = format!("SET GLOBAL slave_exec_mode = STRICT; {PERSIST}");
        findings.push(Finding::error("slave-exec-mode", &facts.instance, what, fix));
    }
    let triggers = facts.variable("slave_run_triggers_for_rbr");
    if !triggers.is_empty() && !triggers.eq_ignore_ascii_case("NO") {
        let what = format!(
            "the server uses slave_run_triggers_for_rbr = {triggers}, so triggers that have already run at \
             the source would run again"
        );
        let fix = format!("SET GLOBAL slave_run_triggers_for_rbr = NO; {PERSIST}");
        findings.push(Finding::error("slave-triggers", &facts.instance, what, fix));
    }
    let skipped = if facts.variable("replica_skip_errors").is_empty() {
        "slave_skip_errors"
    } else {
        "replica_skip_errors"
    };
    for name in [skipped, "replicate_rewrite_db"] {
        let value = facts.variable(name);
        if !["", "OFF"].contains(&value) {
            let what = format!(
                "the server uses {name} = {value}, which could lose rows that are applied as row events. \
                 Weft applies them as SQL statements instead, which is slower and fires triggers"
            );
            let fix = format!("remove {name} from the option file, and restart the server");
            findings.push(Finding::warning("no-replay", &facts.instance, what, fix));
        }
    }
    findings
}

pub(super) fn small_packets(subject: &CheckedInstance<'_>) -> Vec<Finding> {
    let facts = subject.facts;
    let Some(bytes) = facts.number("max_allowed_packet") else { return Vec::new() };
    if !subject.is_target || bytes >= PACKET_BYTES_MIN {
        return Vec::new();
    }
    let what = format!(
        "the server's max_allowed_packet is {bytes} bytes, but Weft needs at least {PACKET_BYTES_MIN} to \
         apply changes in batches"
    );
    let fix = format!("SET GLOBAL max_allowed_packet = 67108864; {PERSIST}");
    vec![Finding::error("max-allowed-packet", &facts.instance, what, fix)]
}
