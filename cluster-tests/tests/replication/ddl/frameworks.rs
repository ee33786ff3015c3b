//! Runs real Django and Rails migrations from `migrations/` at one site, while applications write at both.

use std::process::Command;

use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, Server};

use super::support::{Application, TABLES, TWO_WAYS, wait_alike, wait_settled};
use super::tools::run;
use crate::pair::Pair;

on_both_flavours! {
    migrations_of_django_leave_equal_tables_and_rows
    migrations_of_rails_leave_equal_tables_and_rows
}

async fn migrate(server: &Server, line: &str) {
    let mut words = line.split(' ');
    let mut command = Command::new(words.next().expect("it names a program"));
    command.args(words).current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/replication/ddl/migrations"));
    command.env("PORT", server.port().to_string());
    run(command).await;
}

/// `steps`: the command of the first migration and of the second. `retyping`: words of a statement that changes a column.
async fn migrations(flavour: Flavour, steps: [&str; 2], tables: &'static [&'static str], retyping: &str) {
    let Pair { sh, bj, deployment } = &Pair::of([flavour; 2], TABLES, TWO_WAYS).await;
    migrate(sh, steps[0]).await;
    wait_settled(bj, "FOREIGN KEY", "ran").await;
    let applications = [sh, bj].map(|server| Application::start(server, tables));
    migrate(sh, steps[1]).await;
    wait_settled(bj, retyping, "ran").await;
    for application in applications {
        application.finish(&[sh, bj]).await;
    }
    wait_alike(deployment, &[sh, bj]).await;
    // The other site knows that they have been run.
    migrate(bj, steps[1]).await;
    wait_alike(deployment, &[sh, bj]).await;
}

async fn migrations_of_django_leave_equal_tables_and_rows(flavour: Flavour) {
    let steps = ["0001", "0002"]
        .map(|to| format!("/usr/bin/python3 -B -m django migrate --settings=settings store {to}"));
    migrations(flavour, [&steps[0], &steps[1]], &["store_author", "store_book"], "varchar(200)").await;
}

async fn migrations_of_rails_leave_equal_tables_and_rows(flavour: Flavour) {
    migrations(
        flavour,
        ["/usr/bin/ruby rails.rb 1", "/usr/bin/ruby rails.rb 2"],
        &["customers", "invoices"],
        "`mail`",
    )
    .await;
}
