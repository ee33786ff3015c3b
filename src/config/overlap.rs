//! Set operations on table filters, which are lists of patterns such as `shop.*` and `!shop.audit`: overlap,
//! difference and intersection. The results are approximate, and each function says in which way.

use weft_core::common::tables::{TableFilter, TableName};

/// Returns a pattern that proves that the filters overlap: either both have it, or one names a table in full
/// that the other selects. Some overlaps are missed, but a reported one is always real.
pub(super) fn shared_glob<'a>(a: &'a TableFilter, b: &'a TableFilter) -> Option<&'a str> {
    let same = including_globs(a).find(|glob| {
        let wild = glob.contains(['*', '?']);
        wild && b.globs.iter().any(|other| other == glob)
            && !may_exclude_all(a, glob)
            && !may_exclude_all(b, glob)
    });
    same.or_else(|| named_and_chosen(a, b)).or_else(|| named_and_chosen(b, a))
}

fn including_globs(filter: &TableFilter) -> impl Iterator<Item = &str> {
    filter.globs.iter().map(String::as_str).filter(|glob| !glob.starts_with('!'))
}

/// Returns whether the filter's exclusions might remove everything that `glob` includes. That is impossible
/// if every exclusion needs longer names than `glob` does, because the shortest names then remain.
fn may_exclude_all(filter: &TableFilter, glob: &str) -> bool {
    let shortest = |text: &str| text.chars().filter(|&c| c != '*').count();
    let mut out = filter.globs.iter().filter_map(|other| other.strip_prefix('!'));
    out.any(|other| shortest(other) <= shortest(glob))
}

fn named_and_chosen<'a>(a: &'a TableFilter, b: &TableFilter) -> Option<&'a str> {
    including_globs(a).find(|glob| {
        let Some((schema, table)) = glob.split_once('.') else { return false };
        let name = TableName::new(schema, table);
        !glob.contains(['*', '?']) && a.chooses(&name) && b.chooses(&name)
    })
}

/// Returns whether both filters may select the same table. Unlike with [`shared_glob`], a negative result is
/// always right.
pub(super) fn may_share(a: &TableFilter, b: &TableFilter) -> bool {
    let out = || a.globs.iter().chain(&b.globs).filter_map(|glob| glob.strip_prefix('!'));
    let is_left = |one: &str, other: &str| !out().any(|out| covers(out, one) || covers(out, other));
    including_globs(a)
        .any(|one| including_globs(b).any(|other| globs_intersect(one, other) && is_left(one, other)))
}

/// Returns filters that together select what `a` selects and `b` does not, and possibly slightly more.
pub(super) fn without(a: &TableFilter, b: &TableFilter) -> Vec<TableFilter> {
    let out = |filter: &TableFilter| -> Vec<String> {
        filter.globs.iter().filter(|glob| glob.starts_with('!')).cloned().collect()
    };
    let (out_of_a, out_of_b) = (out(a), out(b));
    let more = including_globs(a)
        .filter(|glob| !including_globs(b).any(|known| covers(known, glob)))
        .map(str::to_owned);
    let more: Vec<String> = more.collect();
    let mut parts = Vec::new();
    if !more.is_empty() {
        let known = including_globs(b).map(|glob| format!("!{glob}"));
        parts.push(TableFilter { globs: more.into_iter().chain(out_of_a.clone()).chain(known).collect() });
    }
    let let_in = out_of_b.iter().filter(|glob| !out_of_a.contains(glob)).map(|glob| glob[1..].to_owned());
    parts.extend(
        let_in.map(|glob| TableFilter { globs: [glob].into_iter().chain(out_of_a.clone()).collect() }),
    );
    parts.retain(|part| may_share(part, a));
    parts
}

/// Returns what both filters select. It misses the overlap of two patterns of which neither contains the
/// other.
pub(super) fn common(a: &TableFilter, b: &TableFilter) -> TableFilter {
    let within = |inner: &TableFilter, outer: &TableFilter| -> Vec<String> {
        let is_in = |glob: &&str| including_globs(outer).any(|wide| covers(wide, glob));
        including_globs(inner).filter(is_in).map(str::to_owned).collect()
    };
    let out = a.globs.iter().chain(&b.globs).filter(|glob| glob.starts_with('!')).cloned();
    TableFilter { globs: within(a, b).into_iter().chain(within(b, a)).chain(out).collect() }
}

/// Whether `wide` matches all that `glob` does.
fn covers(wide: &str, glob: &str) -> bool {
    let (wide, glob) = (wide.as_bytes(), glob.as_bytes());
    let fits = |w: u8, g: u8| w == g || (w == b'?' && g != b'*');
    let (mut w, mut g) = (0, 0);
    let mut star: Option<(usize, usize)> = None;
    while g < glob.len() {
        if wide.get(w) == Some(&b'*') {
            star = Some((w, g));
            w += 1;
        } else if wide.get(w).is_some_and(|&one| fits(one, glob[g])) {
            (w, g) = (w + 1, g + 1);
        } else if let Some((at, taken)) = star {
            star = Some((at, taken + 1));
            (w, g) = (at + 1, taken + 1);
        } else {
            return false;
        }
    }
    wide[w..].iter().all(|&one| one == b'*')
}

/// Whether some text is matched by both globs.
fn globs_intersect(a: &str, b: &str) -> bool {
    let (a, b) = (a.as_bytes(), b.as_bytes());
    // Dynamic programming from the ends: each cell says whether the two remaining suffixes match a common
    // text.
    let mut behind = vec![false; b.len() + 1];
    for i in (0..=a.len()).rev() {
        let mut here = vec![false; b.len() + 1];
        for j in (0..=b.len()).rev() {
            here[j] = match (a.get(i), b.get(j)) {
                (None, None) => true,
                (Some(b'*'), _) => behind[j] || (j < b.len() && here[j + 1]),
                (_, Some(b'*')) => here[j + 1] || (i < a.len() && behind[j]),
                (Some(x), Some(y)) => (x == y || *x == b'?' || *y == b'?') && behind[j + 1],
                (None, Some(_)) | (Some(_), None) => false,
            };
        }
        behind = here;
    }
    behind[0]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn overlap(a: &[&str], b: &[&str]) -> bool {
        let (a, b) = (TableFilter::new(a.iter().copied()), TableFilter::new(b.iter().copied()));
        assert_eq!(shared_glob(&a, &b).is_some(), shared_glob(&b, &a).is_some());
        shared_glob(&a, &b).is_some()
    }

    #[test]
    fn provable_overlaps_are_found() {
        assert!(overlap(&["shop.*"], &["shop.*", "crm.*"]));
        assert!(overlap(&["shop.*", "!shop.audit_*"], &["shop.*", "!shop.log_*"]));
        assert!(overlap(&["shop.orders"], &["shop.*"]));
        assert!(overlap(&["shop.orders"], &["shop.orders"]));
    }

    fn filter(globs: &[&str]) -> TableFilter {
        TableFilter::new(globs.iter().copied())
    }

    #[test]
    fn filters_that_may_share_a_table_are_told_from_those_that_cannot() {
        let share = |a: &[&str], b: &[&str]| may_share(&filter(a), &filter(b));
        assert!(share(&["shop.*"], &["shop.o*"]) && share(&["*.orders"], &["shop.*"]));
        assert!(share(&["shop.?rders"], &["shop.orders"]) && share(&["shop.a*z"], &["shop.*b*"]));
        assert!(!share(&["shop.*"], &["crm.*"]) && !share(&["shop.a*"], &["shop.b*"]));
        assert!(!share(&["shop.*", "!shop.o*"], &["shop.orders"]));
        assert!(share(&["shop.*", "!shop.old"], &["shop.o*"]));
        assert!(!share(&["shop.ab"], &["shop.abc"]) && !share(&["shop.?"], &["shop.*", "!*"]));
    }

    #[test]
    fn what_one_filter_has_more_than_another_is_found() {
        let more = |a: &[&str], b: &[&str], table: &str| {
            without(&filter(a), &filter(b)).iter().any(|part| part.chooses(&TableName::new("shop", table)))
        };
        assert!(without(&filter(&["shop.*"]), &filter(&["shop.*"])).is_empty());
        assert!(without(&filter(&["shop.orders"]), &filter(&["shop.*"])).is_empty());
        let wider = |table| more(&["shop.*"], &["shop.orders"], table);
        assert!(wider("users") && !wider("orders"));
        let let_in = |table| more(&["shop.*"], &["shop.*", "!shop.audit"], table);
        assert!(let_in("audit") && !let_in("orders"));
    }

    #[test]
    fn what_two_filters_have_in_common_is_the_narrower_of_each_pair() {
        let both = |a: &[&str], b: &[&str], table: &str| {
            common(&filter(a), &filter(b)).chooses(&TableName::new("shop", table))
        };
        assert!(both(&["shop.*"], &["shop.a", "shop.b"], "a") && !both(&["shop.*"], &["shop.a"], "b"));
        assert!(!both(&["shop.a", "shop.b"], &["shop.a", "shop.c"], "b"));
        assert!(!both(&["shop.*", "!shop.a"], &["shop.*"], "a"));
    }

    #[test]
    fn disjoint_filters_are_let_be() {
        assert!(!overlap(&["shop.*"], &["crm.*"]));
        assert!(!overlap(&["shop.*", "!shop.orders"], &["shop.orders"]));
        assert!(!overlap(&["shop.orders"], &["shop.users"]));
        assert!(!overlap(&["shop.*", "!shop.*"], &["shop.*"]));
        assert!(!overlap(&["shop.*", "!*"], &["shop.*"]));
    }
}
