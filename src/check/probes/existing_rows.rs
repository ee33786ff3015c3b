//! Warns about existing rows at the source that a channel would not copy to its target.

use weft_core::common::tables::TableName;

use super::CheckedDirection;
use crate::check::finding::Finding;
use crate::phrases::counted;

/// Tables that are named; the rest is counted.
const NAMED_MAX: usize = 3;

/// Finds tables that have rows at the source and none at the target, if no copy is configured. Comparing two
/// nonempty tables is left to `weft verify`.
pub(super) fn uncopied_rows(link: &CheckedDirection<'_>) -> Vec<Finding> {
    let CheckedDirection { channel, from, to, .. } = link;
    let is_told_where = channel.instances().any(|instance| channel.start_at(instance).is_some());
    if channel.copies || is_told_where || channel.delay.is_some() {
        return Vec::new();
    }
    let transforms = link.transforms();
    let is_left = |name: &&TableName| {
        let transform = transforms.of(name);
        let there = transform.map_or(*name, |transform| transform.target());
        let takes_all = transform.is_none_or(|transform| transform.condition.is_none());
        from.filled.contains(name) && takes_all && (to.empty.contains(there) || to.lacks_table(there))
    };
    let chosen = from.chosen(&channel.tables_at(&from.instance)).map(|table| &table.name);
    let left: Vec<String> = chosen.filter(is_left).map(ToString::to_string).collect();
    if left.is_empty() {
        return Vec::new();
    }
    let named = &left[..left.len().min(NAMED_MAX)];
    let what = format!(
        "{} {} rows at {} but none at {}, and the channel does not copy existing rows: {}{}",
        counted(left.len(), "table"),
        if left.len() == 1 { "has" } else { "have" },
        from.instance,
        to.instance,
        named.join(", "),
        if left.len() > named.len() {
            format!(" and {} more", left.len() - named.len())
        } else {
            String::new()
        },
    );
    let copy = format!("weft copy start {} --to {}", channel.name, to.instance);
    let fix = match from.begun.contains_key(&channel.name) {
        true => format!("unless the rows are still being replicated, run: {copy}"),
        false => {
            format!("set start = \"copy\" in the channel, or run this after the channel has started: {copy}")
        }
    };
    vec![Finding::warning("rows-already", &to.instance, what, fix).of_channel(&channel.name)]
}
