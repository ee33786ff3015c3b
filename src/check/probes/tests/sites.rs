//! Tests the findings for three sites, two of which are connected only through the third.

use super::*;

/// A chain of the sites bj, sh and gz. `tables` are replicated between the last two.
fn chain(tables: &str) -> Deployment {
    let gz = format!(
        "[sites.gz.instances.main]\nurl = 'mysql://root@127.0.0.1:3313'\n\
         [sites.gz.nodes.gz-1]\npeer = '127.0.0.1:7413'\nadmin = '127.0.0.1:7483'\ndata = '/var/lib/weft/gz-1'\n\
         [channels.sh-gz]\nbetween = ['sh.main', 'gz.main']\ntables = ['{tables}', '!shop.audit_*']\n"
    );
    Deployment::parse(Path::new("weft.toml"), &format!("{CONFIG}\n{gz}")).expect("a chain")
}

/// The facts of sh, bj and gz.
fn three(change: impl Fn(usize, &mut InstanceFacts)) -> BTreeMap<String, InstanceFacts> {
    let one = |(at, name): (usize, &str)| {
        let mut facts = good(name, at as u32 + 1);
        change(at, &mut facts);
        (name.to_owned(), facts)
    };
    ["sh.main", "bj.main", "gz.main"].into_iter().enumerate().map(one).collect()
}

#[test]
fn auto_increment_is_mended_at_all_sites_in_one_round_and_offsets_stay() {
    let plan = |tables, numbers: [[&'static str; 2]; 3]| {
        let facts = three(|at, facts| {
            facts.tables[0].columns[0].auto_increment = true;
            set("auto_increment_increment", numbers[at][0])(facts);
            set("auto_increment_offset", numbers[at][1])(facts);
        });
        let fix = auto_increment(&chain(tables), &facts)
            .into_iter()
            .next()
            .map(|finding| finding.fix)
            .unwrap_or_default();
        Vec::from_iter(fix.split("; ").filter(|part| part.contains("SET GLOBAL")))
            .join("; ")
            .replace(".main: SET GLOBAL auto_increment_increment =", "")
            .replace(", GLOBAL auto_increment_offset = ", "/")
    };
    assert_eq!(plan("shop.*", [["2", "1"], ["2", "2"], ["3", "3"]]), "at bj 3/2; at sh 3/1");
    assert_eq!(plan("shop.*", [["2", "1"], ["2", "2"], ["1", "1"]]), "at bj 3/2; at sh 3/1; at gz 3/3");
    assert_eq!(plan("shop.*", [["10", "1"], ["10", "2"], ["1", "1"]]), "at gz 10/3");
    assert_eq!(plan("shop.*", [["3", "1"], ["3", "2"], ["3", "3"]]), "");
    let ends_alike = [["2", "1"], ["2", "2"], ["2", "2"]];
    assert_eq!(plan("shop.*", ends_alike), "at bj 3/2; at gz 3/3; at sh 3/1", "their rows meet by way of sh");
    assert_eq!(plan("crm.*", ends_alike), "", "they have no table in common");
}

#[test]
fn packets_must_fit_wherever_a_row_is_passed_on_to() {
    let deployment = chain("shop.*");
    let facts = three(|at, facts| set("max_allowed_packet", ["16777216", "16777216", "67108864"][at])(facts));
    let of_packets =
        crate::check::probe(&deployment, &facts).into_iter().filter(|one| one.code == "max-allowed-packet");
    let found = Vec::from_iter(of_packets.filter_map(|finding| finding.instance));
    assert_eq!(found, ["bj.main", "sh.main"]);
}
