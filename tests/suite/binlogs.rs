//! Tests the configuration and the HTTP routes of the binlog archive, without a real node.

use std::path::Path;

use tokio::sync::mpsc;
use weft::admin::CommandError;
use weft::admin::binlogs::{BinlogBytes, BinlogFile, Binlogs};
use weft::config::Deployment;
use weft_actors::status::archive::ArchiveStatus;
use weft_core::common::time::Micros;

use crate::admin::start_as;
use crate::config::TWO_SITES;

pub struct FakeBinlogs;

impl FakeBinlogs {
    pub fn status() -> ArchiveStatus {
        ArchiveStatus { instance: "sh.main".to_owned(), node: "sh-1".to_owned(), ..ArchiveStatus::default() }
    }
}

impl Binlogs for FakeBinlogs {
    fn files(&self, _: &str) -> Result<Vec<BinlogFile>, CommandError> {
        Ok(Vec::new())
    }

    /// Its bytes are what was asked for; those of `damaged` break off.
    fn read(&self, _: &str, file: &str, until: Option<Micros>) -> Result<BinlogBytes, CommandError> {
        let (bytes, taken) = mpsc::channel(2);
        bytes.try_send(Ok(format!("{file} {until:?}").into())).expect("it has room");
        if file == "damaged" {
            bytes.try_send(Err("it is damaged".to_owned())).expect("it has room");
        }
        Ok(taken)
    }

    fn dump(&self, instance: &str) -> Result<BinlogBytes, CommandError> {
        self.read(instance, "dump", None)
    }
}

fn deployment(folder: &Path, lines: &str) -> Result<Deployment, String> {
    let text = format!("{TWO_SITES}\n[sites.sh.instances.main.binlog]\n{lines}\n");
    Deployment::parse(&folder.join("weft.toml"), &text).map_err(|problem| problem.to_string())
}

#[test]
fn a_listener_that_would_be_open_or_of_no_use_is_refused_with_its_key() {
    let account = "accounts = [{ user = 'repl' }]";
    for (lines, key) in [
        ("listen = 7306".to_owned(), "accounts"),
        (account.to_owned(), "listen"),
        (format!("listen = '10.1.0.11:7306'\n{account}"), "tls"),
        (format!("listen = 0\n{account}"), "listen"),
        (format!("listen = 70000\n{account}"), "listen"),
        ("listen = 7306\naccounts = [{ user = 'a' }, { user = 'a' }]".to_owned(), "accounts.user"),
        ("keep = '1KiB'".to_owned(), "keep"),
    ] {
        let refusal = deployment(Path::new(""), &lines).map(drop).expect_err(&lines);
        assert!(refusal.contains(&format!("main.binlog.{key}")) && !refusal.contains('\n'), "{refusal}");
    }
}

#[test]
fn a_port_is_open_to_other_machines_only_with_tls_and_a_password_is_read_as_editors_save_it() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    std::fs::write(folder.path().join("repl.pw"), "\u{feff}hunter2\r\n").expect("it has room");
    let plain = "listen = 7306\naccounts = [{ user = 'repl', password_file = 'repl.pw' }]";
    for (lines, address) in [
        (plain.to_owned(), "127.0.0.1:7306"),
        (format!("{plain}\ntls = {{ cert = 'c', key = 'k' }}"), "0.0.0.0:7306"),
    ] {
        let deployment = deployment(folder.path(), &lines).expect("it is accepted");
        let listener = deployment.instances["sh.main"]
            .binlog_listener()
            .expect("its file is there")
            .expect("it listens");
        assert_eq!(
            (&*listener.address.to_string(), &*listener.accounts.reveal()["repl"]),
            (address, "hunter2")
        );
        assert!(!format!("{listener:?}").contains("hunter2"));
    }
}

#[tokio::test]
async fn a_file_that_cannot_be_read_to_its_end_does_not_look_whole() {
    let (_, server, address) = start_as(Vec::new(), None).await;
    let ask = async |rest: &str| {
        reqwest::get(format!("http://{address}/v1/instances/sh.main/binlogs/{rest}")).await?.text().await
    };
    assert_eq!(
        ask("b.000001?until=1970-01-01+00:00:02").await.expect("it is whole"),
        "b.000001 Some(Micros(2000000))"
    );
    assert!(ask("b.000001?until=yesterday").await.expect("it is refused").contains("until"));
    assert!(ask("damaged").await.is_err());
    server.stop().await;
}
