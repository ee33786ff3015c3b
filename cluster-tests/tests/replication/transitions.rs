//! Tests that a channel cannot start or end beside running ones if that would lose changes in flight.

use std::path::Path;

use cluster_tests::nodes::{Deployment, run_program, wait_equal};
use cluster_tests::servers::{Server, ServerOptions};

use crate::mesh::SITES;
use crate::pair::wait_rows;

const SH: usize = 0;

fn channel(name: &str, a: &str, b: &str) -> String {
    format!("[channels.{name}]\nbetween = [\"{a}.main\", \"{b}.main\"]\ntables = [\"shop.*\"]\n")
}

/// Applies the head of the configuration with these channels; gives the exit status and what is said.
fn apply(deployment: &Deployment, head: &str, channels: &[String]) -> (Option<i32>, String) {
    let file = deployment.directory.path().join("new.toml");
    std::fs::write(&file, head.to_owned() + &channels.concat()).expect("writable");
    let (status, out, err) = command(deployment, "apply", &file);
    (status, out + &err)
}

fn command(deployment: &Deployment, command: &str, file: &Path) -> (Option<i32>, String, String) {
    run_program(&[command, "--config", &file.display().to_string(), "--admin", &deployment.admin_url(SH)])
}

/// A direct link was added while a row was on its way round: it never arrived. So that is refused, and the guide's way
/// from a chain to a mesh loses nothing.
#[tokio::test]
async fn a_chain_gets_a_direct_link_only_when_all_its_channels_begin_anew() {
    let start = |id| Server::start(ServerOptions::new(id));
    let (sh, bj, gz) = tokio::join!(start(11), start(12), start(13));
    let servers = [&sh, &bj, &gz];
    for server in servers {
        server.execute("CREATE DATABASE shop; CREATE TABLE shop.t (id INT PRIMARY KEY, v INT)").await;
    }
    let chain = [channel("near", "sh", "bj"), channel("far", "bj", "gz")];
    let mut deployment = Deployment::new(&SITES, &servers, "", &chain.concat());
    deployment.start_all().await;
    let text = std::fs::read_to_string(deployment.config()).expect("readable");
    let (head, _) = text.split_once("[channels.").expect("it has channels");

    let mesh = [&chain[..], &[channel("direct", "sh", "gz")]].concat();
    let (status, said) = apply(&deployment, head, &mesh);
    assert!(status == Some(1) && said.contains("channels.direct cannot start"), "{said}");
    sh.execute("INSERT INTO shop.t VALUES (1, 1)").await;
    wait_rows(&gz, "SELECT * FROM shop.t", &["1|1"]).await;

    assert_eq!(apply(&deployment, head, &[]).0, Some(0));
    let (status, said) = apply(&deployment, head, &mesh);
    assert!(status == Some(1) && said.contains("has run before"), "{said}");
    let anew = [channel("a", "sh", "bj"), channel("b", "bj", "gz"), channel("c", "sh", "gz")];
    let (status, said) = apply(&deployment, head, &anew);
    assert_eq!(status, Some(0), "{said}");
    for (server, id) in servers.iter().zip(2..) {
        server.execute(&format!("INSERT INTO shop.t VALUES ({id}, {id})")).await;
    }
    for server in servers {
        wait_rows(server, "SELECT * FROM shop.t ORDER BY id", &["1|1", "2|2", "3|3", "4|4"]).await;
    }
    wait_equal(&servers, &["shop.t"]).await;

    // With a copy, a removed name can be used again. The second time, the removed channel had copied and was paused.
    let reused = [channel("near", "sh", "bj") + "start = \"copy\"\n"];
    for id in [10, 20] {
        assert_eq!(apply(&deployment, head, &[]).0, Some(0));
        sh.execute(&format!("INSERT INTO shop.t VALUES ({id}, 0)")).await;
        let (status, said) = apply(&deployment, head, &reused);
        assert_eq!(status, Some(0), "{said}");
        bj.execute(&format!("INSERT INTO shop.t VALUES ({id} + 1, 0)")).await;
        let count = format!("SELECT COUNT(*) FROM shop.t WHERE id >= {id}");
        for server in [&sh, &bj] {
            wait_rows(server, &count, &["2"]).await;
        }
        let paused = run_program(&["channel", "pause", "near", "--admin", &deployment.admin_url(SH)]);
        assert_eq!(paused.0, Some(0), "{paused:?}");
    }
}
