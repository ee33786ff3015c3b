//! Tests that `weft check` reports exactly the foreign keys that Weft cannot replicate.

use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use weft::check::{self, Level};
use weft::config::Deployment;

use super::SILENT;
use crate::pair::Pair;

on_both_flavours! {
    check_names_every_refused_schema
}

const TWO_WAYS: &str = "between = ['sh.main', 'bj.main']\ntables = ['#.*']";
const ONE_WAY: &str = "from = 'sh.main'\nto = 'bj.main'\ntables = ['#.*']";
const CASCADES: &str = "FOREIGN KEY (p) REFERENCES parent (id) ON DELETE CASCADE ON UPDATE CASCADE";
const NULLS: &str = "FOREIGN KEY (p) REFERENCES parent (id) ON DELETE CASCADE ON UPDATE SET NULL";
const NOT_UNIQUE: &str = "FOREIGN KEY (p) REFERENCES parent (n) ON DELETE CASCADE";
const RESTRICTS: &str = "FOREIGN KEY (p) REFERENCES parent (id)";

async fn check_names_every_refused_schema(flavour: Flavour) {
    let transform = |rule: &str| format!("{ONE_WAY}\n[[channels.#.transform]]\ntable = '#.parent'\n{rule}");
    // Each has a schema and a channel of its name, which `#` stands for, and a key of the child at each site.
    let mut schemas = vec![
        ("plain", TWO_WAYS.to_owned(), [CASCADES; 2], false),
        ("nulls", TWO_WAYS.to_owned(), [NULLS; 2], true),
        ("onwardnulls", ONE_WAY.to_owned(), [NULLS; 2], false),
        ("loose", TWO_WAYS.to_owned(), [NOT_UNIQUE; 2], true),
        ("onwardloose", ONE_WAY.to_owned(), [NOT_UNIQUE; 2], false),
        ("differs", TWO_WAYS.to_owned(), [CASCADES, RESTRICTS], true),
        ("onwarddiffers", ONE_WAY.to_owned(), [CASCADES, RESTRICTS], true),
        ("excluded", TWO_WAYS.replace("#.*", "#.child"), [CASCADES; 2], true),
        ("onwardexcluded", ONE_WAY.replace("#.*", "#.child"), [CASCADES; 2], true),
        ("filtered", transform("where = 'id > 0'"), [CASCADES; 2], true),
        ("masked", transform("mask = { id = 'sha256' }"), [CASCADES; 2], true),
    ];
    if !flavour.is_mariadb() {
        schemas.push(("expression", TWO_WAYS.to_owned(), ["UNIQUE KEY ((p + 1))"; 2], true));
    }
    let channels: String = schemas
        .iter()
        .map(|(name, channel, ..)| format!("[channels.#]\n{channel}\n").replace('#', name))
        .collect();
    let pair = Pair::with_of([flavour; 2], &[SILENT], "", &channels).await;
    for (name, _, keys, _) in &schemas {
        for (server, key) in [&pair.sh, &pair.bj].into_iter().zip(keys) {
            let tables = format!(
                "SET foreign_key_checks = 1 /*!80400 , restrict_fk_on_non_standard_key = OFF */; CREATE DATABASE {name}; \
                 USE {name}; CREATE TABLE parent (id INT PRIMARY KEY, n INT, KEY (n)); \
                 CREATE TABLE child (id INT PRIMARY KEY, p INT, {key})"
            );
            server.execute(&tables).await;
        }
    }
    let deployment = Deployment::load(&pair.deployment.config()).expect("it is valid");
    let findings = check::run(&deployment, None).await.expect("nothing to resolve");
    let mut faults = Vec::new();
    for (name, .., is_refused) in &schemas {
        let of_channel = findings.iter().filter(|one| one.channel.as_deref() == Some(*name));
        let errors = Vec::from_iter(of_channel.filter(|one| one.level == Level::Error));
        let is_named =
            errors.iter().any(|one| one.what.contains(&format!("{name}.child")) && !one.fix.is_empty());
        if is_named != *is_refused || !is_refused && !errors.is_empty() {
            faults.push(format!("{name}: {errors:?}"));
        }
    }
    assert!(faults.is_empty(), "{faults:#?}");
}
